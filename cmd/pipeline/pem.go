package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"unicode"
)

// readKeyPair is like tls.LoadX509KeyPair, but reads the files with readPEM.
func readKeyPair(file, keyFile string) (tls.Certificate, error) {
	certificate, err := readPEM(file)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(certificate, key)
	if err != nil && bytes.Contains(key, []byte("ENCRYPTED")) { // in the PEM block's type, or in a header
		err = fmt.Errorf("the key in %s is encrypted: decrypt it first, for example with openssl pkey", keyFile)
	}
	return pair, err
}

// readPEM reads a PEM file, which Windows editors may have saved in UTF-16 or with a byte order mark.
// PEM is ASCII, so dropping all zero and non-ASCII bytes decodes each of these, even in a file that was
// joined from parts with different encodings.
func readPEM(name string) ([]byte, error) {
	text, err := os.ReadFile(name)
	return slices.DeleteFunc(text, func(b byte) bool { return b == 0 || b > unicode.MaxASCII }), err
}

// writeKeyPair writes a certificate and its private key to new files: both, or neither.
func writeKeyPair(file, keyFile string, pair tls.Certificate) error {
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		return err
	}
	if err := writePEM(file, "CERTIFICATE", pair.Leaf.Raw); err != nil {
		return err
	}
	if err := writePEM(keyFile, "PRIVATE KEY", key); err != nil {
		return errors.Join(err, os.Remove(file))
	}
	return nil
}

// writePEM writes a new file.
func writePEM(name, kind string, der []byte) error {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return fmt.Errorf("%s already exists: use it, or delete it to get a new one", name)
	}
	if err != nil {
		return err
	}
	return errors.Join(pem.Encode(file, &pem.Block{Type: kind, Bytes: der}), file.Close())
}
