package ingressnginx

import (
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/lb"
)

// harmlessCipherExclusions match none of the supported cipher suites.
var harmlessCipherExclusions = []string{"!aNULL", "!eNULL", "!EXPORT", "!LOW", "!DES", "!3DES", "!RC4", "!MD5", "!PSK", "!DSS"}

func (p *parser) parseCiphers() {
	text := p.take("ssl-ciphers")
	if text == "" {
		return
	}

	p.cipherSuites = parseCipherList(text)
	if p.cipherSuites == nil {
		p.ignore("ssl-ciphers", "names such as ECDHE-RSA-AES128-GCM-SHA256, separated by colons, without keywords such as HIGH")
	}
}

// parseCipherList returns the supported suites in an OpenSSL cipher list. Like OpenSSL, it skips other
// names. It returns nil if none remains, or if the list depends on keywords or operators.
func parseCipherList(text string) (suites []string) {
	supported := lb.CipherSuites()
	for name := range strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune(":, \n", r) }) {
		switch {
		case slices.Contains(harmlessCipherExclusions, name), slices.Contains(suites, name):
		case slices.Contains(supported, name):
			suites = append(suites, name)
		case strings.ContainsAny(name[:1], "!+-@"), !strings.ContainsAny(name, "-_"):
			return nil
		}
	}
	return suites
}
