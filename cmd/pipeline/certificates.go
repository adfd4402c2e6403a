package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// writeCertificates creates a certificate for each name, and prints the flags that use it. The
// authority that signs them is in dir. If there is none, it is created.
func writeCertificates(dir string, names []string, out *console) error {
	for _, name := range names {
		if name == "" || name == "ca" || name != filepath.Base(name) {
			return usageError{fmt.Errorf("-names: %q cannot be a name", name)}
		}
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	ca, err := authority(dir)
	if err != nil {
		return err
	}
	var issued []tls.Certificate
	for _, name := range names { // verify them all before writing any
		certificate, err := issue(name, ca)
		if err != nil {
			return fmt.Errorf("certificate for %q: %w", name, err)
		}
		if err := verify(certificate.Leaf, ca.Leaf); err != nil {
			return unusableAuthority(dir, err)
		}
		issued = append(issued, certificate)
	}
	caFile, _ := certificateFiles(dir, "ca")
	for i, name := range names {
		file, keyFile := certificateFiles(dir, name)
		if err := writeKeyPair(file, keyFile, issued[i]); err != nil {
			return err
		}
		out.print(fmt.Sprintf("-tls-ca %s -tls-cert %s -tls-key %s", caFile, file, keyFile))
	}
	return nil
}

// warnOfPorts warns of each name that has a colon and is no IP address. Such a name is not refused, as a client can use it.
func warnOfPorts(names []string, stderr io.Writer) {
	for _, name := range names {
		if _, err := netip.ParseAddr(name); err != nil && strings.Contains(name, ":") {
			fmt.Fprintf(stderr, "pipeline: only a client can use the name %q: a node needs its host, without a port or brackets\n", name)
		}
	}
}

func certificateFiles(dir, name string) (certificate, key string) {
	return filepath.Join(dir, name+".pem"), filepath.Join(dir, name+"-key.pem")
}

// authority returns the authority in dir. If neither of its files exists, it creates one.
func authority(dir string) (tls.Certificate, error) {
	file, keyFile := certificateFiles(dir, "ca")
	if missing(file) && missing(keyFile) {
		ca, err := issue("ca", tls.Certificate{})
		if err != nil {
			return ca, err
		}
		return ca, writeKeyPair(file, keyFile, ca)
	}
	ca, err := readKeyPair(file, keyFile)
	if err == nil {
		err = checkAuthority(ca.Leaf)
	}
	if err != nil {
		return ca, unusableAuthority(dir, err)
	}
	return ca, nil
}

func unusableAuthority(dir string, reason error) error {
	return fmt.Errorf("cannot use the authority in %s: %w\n"+
		"For a new authority, run this command with another -dir, and with the -names of\n"+
		"all processes: old and new certificates do not work together", dir, reason)
}

func missing(file string) bool {
	_, err := os.Stat(file)
	return errors.Is(err, os.ErrNotExist)
}

// checkAuthority returns an error if peers would refuse what an authority signs now.
func checkAuthority(ca *x509.Certificate) error {
	switch now := time.Now(); {
	case now.After(ca.NotAfter):
		return fmt.Errorf("it expired at %v", ca.NotAfter)
	case now.Before(ca.NotBefore):
		return fmt.Errorf("it is not valid before %v: check this machine's clock", ca.NotBefore)
	case ca.Version >= 3 && !ca.IsCA, ca.KeyUsage != 0 && ca.KeyUsage&x509.KeyUsageCertSign == 0:
		return errors.New("it is not allowed to sign certificates")
	}
	return nil
}

// verify checks a certificate as peers will, which fails if the authority is restricted to other names
// or uses. A node both accepts connections and dials, so it needs a certificate for both.
func verify(certificate, ca *x509.Certificate) error {
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	for _, role := range []struct {
		name  string
		usage x509.ExtKeyUsage
	}{{"server", x509.ExtKeyUsageServerAuth}, {"client", x509.ExtKeyUsageClientAuth}} {
		options := x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{role.usage}}
		if _, err := certificate.Verify(options); err != nil {
			return fmt.Errorf("it cannot certify %q as a %s: %w", certificate.Subject.CommonName, role.name, err)
		}
	}
	return nil
}

// issue creates a certificate and its private key. The certificate is valid for a year, but no
// longer than the authority's. Without an authority, it becomes one.
func issue(name string, ca tls.Certificate) (issued tls.Certificate, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return issued, err
	}
	certificate := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()),
		Subject:      pkix.Name{CommonName: name},
		NotBefore:    time.Now().Add(-time.Hour), // clocks differ
		NotAfter:     time.Now().AddDate(1, 0, 0),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	if ip := net.ParseIP(name); ip != nil {
		certificate.IPAddresses = []net.IP{ip}
	} else {
		certificate.DNSNames = []string{name}
	}
	if ca.Leaf == nil {
		certificate.IsCA, certificate.BasicConstraintsValid, certificate.KeyUsage = true, true, x509.KeyUsageCertSign
		ca = tls.Certificate{Leaf: certificate, PrivateKey: key}
	} else if ca.Leaf.NotAfter.Before(certificate.NotAfter) {
		certificate.NotAfter = ca.Leaf.NotAfter
	}
	der, err := x509.CreateCertificate(rand.Reader, certificate, ca.Leaf, &key.PublicKey, ca.PrivateKey)
	if err != nil {
		return issued, err
	}
	leaf, err := x509.ParseCertificate(der)
	return tls.Certificate{Leaf: leaf, PrivateKey: key}, err
}

// tlsFiles are the values of the -tls flags.
type tlsFiles struct{ cert, key, ca string }

// config returns nil if there are no files.
func (f tlsFiles) config() (*tls.Config, error) {
	if f == (tlsFiles{}) {
		return nil, nil
	}
	if f.cert == "" || f.key == "" || f.ca == "" {
		return nil, errors.New("want all three of -tls-cert, -tls-key and -tls-ca, or none")
	}
	pair, err := readKeyPair(f.cert, f.key)
	if err != nil {
		return nil, fmt.Errorf("-tls-cert %s, -tls-key %s: %w", f.cert, f.key, err)
	}
	text, err := readPEM(f.ca)
	if err != nil {
		return nil, fmt.Errorf("-tls-ca: %w", err)
	}
	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("-tls-ca %s: want certificates in PEM", f.ca)
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: authorities}, nil // casty verifies both sides
}
