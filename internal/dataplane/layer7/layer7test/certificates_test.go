//go:build e2e

package layer7test

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	cryptorand "crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/seeds"
)

// The agent overwrites a working certificate with any that lb.ParseCertificate accepts, so Envoy must serve all of
// those.
func TestEnvoyServesEveryAcceptedCertificate(t *testing.T) {
	d := startEnvoy(t)
	rsaKey, err := rsa.GenerateKey(cryptorand.Reader, 2048)
	check(t, err)
	keys := []crypto.Signer{rsaKey}
	for _, curve := range []elliptic.Curve{elliptic.P256(), elliptic.P384(), elliptic.P521()} {
		key, err := ecdsa.GenerateKey(curve, cryptorand.Reader)
		check(t, err)
		keys = append(keys, key)
	}

	seeds.Run(t, 1, func(t *testing.T, seed uint64) {
		e := newEnv(t, d, 242)
		random := rand.New(rand.NewPCG(seed, 0))

		var hosts []*lb.Host
		for len(hosts) < 200 {
			parsed, err := lb.ParseCertificate(lb.EncodeCertificate(oddCertificate(t, random, pick(random, keys...))))
			if err != nil {
				continue
			}
			h := e.host(fmt.Sprintf("h%d.test", len(hosts)), e.all("web"))
			h.Rules[0].Route = h.Name
			e.certificates[h.Certificate] = &layer7.Certificate{Parsed: parsed}
			hosts = append(hosts, h)
		}

		for _, p := range e.try(e.config(hosts...)) {
			i := slices.IndexFunc(hosts, func(h *lb.Host) bool { return h.Name == p.Object.Name })
			chain, _ := lb.EncodeCertificate(e.certificates[hosts[i].Certificate].Parsed)
			t.Errorf("%s\n%s", p.Message, chain)
		}
		for _, h := range hosts {
			want := e.certificates[h.Certificate].Parsed
			if err := e.expectChain(h.Name, want.Certificate); err != nil && !t.Failed() {
				chain, _ := lb.EncodeCertificate(want)
				t.Errorf("%s: %v\n%s", h.Name, err, chain)
			}
		}
	})
}

func (e *env) expectChain(host string, want [][]byte) error {
	if _, err := x509.ParseCertificates(slices.Concat(want...)); err != nil {
		return e.expectRawChain(host, want)
	}

	c, err := tls.Dial("tcp", e.secure.Bind.String(), &tls.Config{ServerName: host, InsecureSkipVerify: true})
	if err != nil {
		return err
	}
	defer c.Close()

	isSame := func(got *x509.Certificate, der []byte) bool { return bytes.Equal(got.Raw, der) }
	if got := c.ConnectionState().PeerCertificates; !slices.EqualFunc(got, want, isSame) {
		return fmt.Errorf("got another chain, for %q", got[0].Subject)
	}
	return nil
}

// expectRawChain is for chains that Go's client cannot parse. TLS 1.2 sends them unencrypted.
func (e *env) expectRawChain(host string, want [][]byte) error {
	c, err := net.Dial("tcp", e.secure.Bind.String())
	if err != nil {
		return err
	}
	defer c.Close()

	recorded := &recordingConn{Conn: c}
	err = tls.Client(recorded, &tls.Config{ServerName: host, InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12}).Handshake()
	for i, der := range want {
		if !bytes.Contains(recorded.received, der) {
			return fmt.Errorf("the handshake lacks certificate %d, and ended with: %w", i+1, err)
		}
	}
	return nil
}

type recordingConn struct {
	net.Conn
	received []byte
}

func (c *recordingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received = append(c.received, b[:n]...)
	return n, err
}

// oddCertificate returns a chain with unusual fields, and often with a changed byte.
func oddCertificate(t *testing.T, random *rand.Rand, key crypto.Signer) *tls.Certificate {
	c := &tls.Certificate{PrivateKey: key}
	for range 1 + random.IntN(2) {
		template := &x509.Certificate{
			Subject:               pkix.Name{CommonName: pick(random, "", "a.test", "größe"), Organization: []string{"Shop"}},
			DNSNames:              pick(random, nil, []string{"a.test", "*.b.test"}, []string{""}, []string{"*"}),
			IPAddresses:           pick(random, nil, nil, []net.IP{net.IPv6loopback}),
			EmailAddresses:        pick(random, nil, nil, []string{"admin@a.test"}),
			URIs:                  pick(random, nil, nil, []*url.URL{{Scheme: "spiffe", Host: "a.test"}}),
			NotBefore:             time.Unix(0, 0),
			NotAfter:              time.Date(pick(random, 1971, 2100, 9999), 1, 1, 0, 0, 0, 0, time.UTC),
			KeyUsage:              pick(random, 0, x509.KeyUsageDigitalSignature, x509.KeyUsageKeyEncipherment, x509.KeyUsageCertSign),
			ExtKeyUsage:           pick(random, nil, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}),
			BasicConstraintsValid: random.IntN(2) == 0,
		}
		der, err := x509.CreateCertificate(cryptorand.Reader, template, template, key.Public(), key)
		check(t, err)

		// Nobody verifies the signature at the end.
		leaf, err := x509.ParseCertificate(der)
		if err == nil && random.IntN(4) > 0 {
			position := random.IntN(len(der) - len(leaf.Signature) + 1)
			der[position] = pick(random, der[position]^1<<random.IntN(8), 0, byte(random.Uint32()))
		}
		c.Certificate = append(c.Certificate, der)
	}
	return c
}
