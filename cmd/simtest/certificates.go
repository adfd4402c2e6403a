package simtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"time"
)

// NewCertificate returns a certificate for these hosts and the loopback addresses, which expires after a while, or has
// expired if that is negative. It is signed by itself, so a pool that has it trusts it.
func NewCertificate(valid time.Duration, hosts ...string) tls.Certificate {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		panic(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		NotBefore:    time.Now().Add(-2 * time.Hour),
		NotAfter:     time.Now().Add(valid),
		DNSNames:     hosts,
		IPAddresses:  []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback},
	}
	raw, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		panic(err)
	}
	leaf, err := x509.ParseCertificate(raw)
	if err != nil {
		panic(err)
	}
	return tls.Certificate{Certificate: [][]byte{raw}, PrivateKey: key, Leaf: leaf}
}

// NewPool returns a pool that trusts these certificates.
func NewPool(certificates ...tls.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certificates {
		pool.AddCert(c.Leaf)
	}
	return pool
}

// UseTLS makes the systems that are started next use TLS. They share one certificate for these hosts, and trust it.
func (w *World) UseTLS(hosts ...string) {
	c := NewCertificate(time.Hour, hosts...)
	w.Config.TLS = &tls.Config{Certificates: []tls.Certificate{c}, RootCAs: NewPool(c)}
}
