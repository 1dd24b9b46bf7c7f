package ingressnginx

import (
	"cmp"
	"strings"

	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/routespec"
)

// proxySSL says how to verify backends. It is zero if they are not verified.
type proxySSL struct {
	// secret is NAME or NAMESPACE/NAME.
	secret     string
	serverName string
}

// parseBackendTLS reads the proxy-ssl annotations, which configure TLS from the proxies to the backends. It rejects
// an Ingress that asks for verification but lacks the CA or the name to verify.
func (p *parser) parseBackendTLS() {
	secret := p.take("proxy-ssl-secret")
	name := strings.ToLower(p.take("proxy-ssl-name"))
	verify := cmp.Or(p.take("proxy-ssl-verify"), "off")
	if verify == "false" {
		verify = "off"
	}
	sendName := p.take("proxy-ssl-server-name") == "on"

	switch {
	case verify == "off":
		if sendName && p.setBackendServerName([]string{name}) != nil {
			p.ignore("proxy-ssl-name", "a DNS name")
		}
		if secret != "" {
			p.problems.Add(feedback.ReasonSettingIgnored, "Backends get no client certificate unless they are verified; "+
				`set the annotation %sproxy-ssl-verify to "on"`, Prefix)
		}
	case verify != "on":
		p.reject("proxy-ssl-verify", `is invalid; use "on" or "off"`)
	case secret == "":
		p.reject("proxy-ssl-secret", "is missing, so backends cannot be verified; set it to a Secret with ca.crt")
	case !routespec.IsDNSName(name):
		p.reject("proxy-ssl-name", "is missing or invalid, so backends cannot be verified; set it to a DNS name in their certificate")
	default:
		p.proxySSL = proxySSL{secret: secret, serverName: name}
	}
}

// setBackendServerName takes the arguments of proxy_ssl_name.
func (s *settings) setBackendServerName(args []string) error {
	if len(args) != 1 || !routespec.IsDNSName(strings.ToLower(args[0])) {
		return errDirectiveArguments
	}
	s.backend.ServerName = strings.ToLower(args[0])
	return nil
}
