package main

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// certify runs the command certificates for one name.
func certify(t *testing.T, dir, name string) (status int, output string) {
	var out bytes.Buffer
	status = run(t.Context(), []string{"certificates", "-dir", dir, "-names", name}, &out, &out)
	return status, out.String()
}

// certified returns a directory with an authority, and a certificate for the name "first".
func certified(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if status, output := certify(t, dir, "first"); status != 0 {
		t.Fatal(output)
	}
	return dir
}

// changeAuthority returns a function that changes the authority's certificate in a directory.
func changeAuthority(change func(*x509.Certificate)) func(dir string) error {
	return func(dir string) error {
		file, keyFile := certificateFiles(dir, "ca")
		ca, err := tls.LoadX509KeyPair(file, keyFile)
		if err != nil {
			return err
		}
		change(ca.Leaf)
		der, err := x509.CreateCertificate(rand.Reader, ca.Leaf, ca.Leaf, ca.Leaf.PublicKey, ca.PrivateKey)
		if err != nil {
			return err
		}
		return os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600)
	}
}

// An authority that cannot sign is an error that says what to do. No file is written.
func TestUnusableAuthority(t *testing.T) {
	for want, spoil := range map[string]func(dir string) error{
		"expired at":   changeAuthority(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }),
		"clock":        changeAuthority(func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) }),
		"not allowed":  changeAuthority(func(c *x509.Certificate) { c.KeyUsage = x509.KeyUsageDigitalSignature }),
		"to sign":      changeAuthority(func(c *x509.Certificate) { c.IsCA, c.MaxPathLen = false, 0 }),
		"ca.pem: ":     func(dir string) error { return os.Remove(filepath.Join(dir, "ca.pem")) },
		"ca-key.pem: ": func(dir string) error { return os.Remove(filepath.Join(dir, "ca-key.pem")) },
		"does not match": func(dir string) error {
			return os.Rename(filepath.Join(dir, "first.pem"), filepath.Join(dir, "ca.pem"))
		},
	} {
		dir := certified(t)
		if err := spoil(dir); err != nil {
			t.Fatal(err)
		}
		before, _ := fs.Glob(os.DirFS(dir), "*")
		status, output := certify(t, dir, "second")
		if status != 1 || !strings.Contains(output, want) || !strings.Contains(output, "another -dir") {
			t.Errorf("%s: exit status %d: %s", want, status, output)
		}
		if after, _ := fs.Glob(os.DirFS(dir), "*"); !slices.Equal(before, after) {
			t.Errorf("%s: the files were %v, and are %v", want, before, after)
		}
	}
}
