//go:build e2e

package layer7test

import (
	"crypto/tls"
	"net/http"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
)

func testTLSPolicy(e *env) {
	host := func(name string, policy lb.TLSPolicy) *lb.Host {
		h := e.host(name+".test", e.all(name))
		h.TLS = policy
		return h
	}
	modern := host("modern", lb.TLSPolicy{MinVersion: tls.VersionTLS13})
	modern.SharesConnections = true
	e.apply(modern,
		host("usual", lb.TLSPolicy{}),
		host("cipher", lb.TLSPolicy{MaxVersion: tls.VersionTLS12, CipherSuites: "ECDHE-ECDSA-AES256-GCM-SHA384"}),
		host("curve", lb.TLSPolicy{Curves: "P-384"}),
		host("all", lb.TLSPolicy{
			MinVersion:   tls.VersionTLS10,
			CipherSuites: strings.Join(lb.CipherSuites(), ":"),
			Curves:       strings.Join(lb.Curves(), ":"),
		}))

	for _, c := range []struct {
		serverName, host string
		version          uint16
		want             string
	}{
		{"modern.test", "modern.test", tls.VersionTLS13, "modern"},
		{"modern.test", "modern.test", tls.VersionTLS12, "error"},
		{"127.0.0.1", "modern.test", tls.VersionTLS13, "modern"},
		{"127.0.0.1", "modern.test", tls.VersionTLS12, "error"},
		{"usual.test", "modern.test", tls.VersionTLS12, "421"},
		{"usual.test", "usual.test", tls.VersionTLS12, "usual"},
		{"usual.test", "usual.test", tls.VersionTLS11, "error"},
		{"cipher.test", "cipher.test", tls.VersionTLS13, "error"},
		{"all.test", "all.test", tls.VersionTLS10, "all"},
	} {
		client := e.client(false)
		client.TLSClientConfig.MinVersion = c.version
		client.TLSClientConfig.MaxVersion = c.version
		got := send(client, e.request(http.MethodGet, "https://"+c.serverName+"/", nil, "Host", c.host))
		e.equal(c.host+" through "+c.serverName+" with "+tls.VersionName(c.version), got, c.want)
	}

	e.equal("suite", e.expect("cipher", "https://cipher.test/").TLS.CipherSuite, tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384)
	e.equal("curve", e.expect("curve", "https://curve.test/").TLS.CurveID, tls.CurveP384)
}
