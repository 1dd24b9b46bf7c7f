package ingressnginx

import (
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
)

var (
	// idleCipher matches the entries that make no difference: suites of TLS 1.3, suites that need ssl-dh-param, and
	// exclusions of what the proxies never offer.
	idleCipher = regexp.MustCompile(`^(TLS(13)?[-_]|DHE-|EDH-|!([ae]?NULL|ADH|EXP|EXPORT|LOW|3?DES|RC4|MD5|PSK|SRP|DSS|CAMELLIA|SEED)$)`)
	// cipherName matches a single suite, as opposed to an expression such as HIGH or EECDH+AESGCM.
	cipherName = regexp.MustCompile(`^\w+(-\w+)+$`)
)

// parseCiphers reads the annotation ssl-ciphers, which chooses the cipher suites for clients of the Ingress's
// hosts. If the list is unusable, it warns, and those of the IngressClass apply.
func (p *parser) parseCiphers() {
	text := p.take("ssl-ciphers")
	if text == "" {
		return
	}

	p.cipherSuites, _, _ = ParseCipherList(text)
	if p.cipherSuites == nil {
		p.ignore("ssl-ciphers", "names such as ECDHE-RSA-AES128-GCM-SHA256, separated by colons, without keywords such as HIGH")
	}
}

// ParseCipherList splits an OpenSSL cipher list, as in ingress-nginx's ssl-ciphers, into the suites that the
// proxies offer and those that they lack. It drops entries that make no difference, such as the suites of TLS
// 1.3. It fails if the list depends on keywords such as HIGH, or on operators.
func ParseCipherList(text string) (supported, unsupported []string, ok bool) {
	offered := lb.CipherSuites()
	for name := range strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune(":, \n", r) }) {
		switch {
		case idleCipher.MatchString(name), slices.Contains(supported, name):
		case slices.Contains(offered, name):
			supported = append(supported, name)
		case cipherName.MatchString(name):
			unsupported = append(unsupported, name)
		default:
			return nil, nil, false
		}
	}
	return supported, unsupported, true
}
