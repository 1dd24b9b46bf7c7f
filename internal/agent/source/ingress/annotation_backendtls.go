package ingress

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/feedback"
	"fairlead.dev/fairlead/internal/agent/hubname"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/translate"
	v1 "k8s.io/api/core/v1"
)

// proxySSL says how to verify backends. It is zero if they are not verified.
type proxySSL struct {
	// secret is NAME or NAMESPACE/NAME.
	secret     string
	serverName string
}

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
			p.problems.add(feedback.ReasonSettingIgnored, "Backends get no client certificate unless they are verified; "+
				`set the annotation %sproxy-ssl-verify to "on"`, nginxPrefix)
		}
	case verify != "on":
		p.reject("proxy-ssl-verify", `is invalid; use "on" or "off"`)
	case secret == "":
		p.reject("proxy-ssl-secret", "is missing, so backends cannot be verified; set it to a Secret with ca.crt")
	case !isDNSName(name):
		p.reject("proxy-ssl-name", "is missing or invalid, so backends cannot be verified; set it to a DNS name in their certificate")
	default:
		p.proxySSL = proxySSL{secret: secret, serverName: name}
	}
}

// setBackendServerName takes the arguments of proxy_ssl_name.
func (s *settings) setBackendServerName(args []string) error {
	if len(args) != 1 || !isDNSName(strings.ToLower(args[0])) {
		return errDirectiveArguments
	}
	s.backendServerName = strings.ToLower(args[0])
	return nil
}

func (b *builder) prepareBackendTLS(ctx context.Context, p *prepared, namespace string, ssl proxySSL) error {
	const annotation = "proxy-ssl-secret"
	if ssl.secret == "" {
		return nil
	}
	secret, err := b.readCASecret(ctx, p, annotation, namespace, ssl.secret)
	if err != nil || secret == nil {
		return err
	}
	key := syncer.Key{Namespace: secret.Namespace, Name: secret.Name}

	// This omits private keys and anything else that ca.crt may contain.
	bundle, invalid := translate.CABundle(string(secret.Data[routing.CAKey]))
	if invalid != nil {
		p.refusals[annotation] = fmt.Sprintf("names Secret %s, whose ca.crt %v", key.Name, invalid)
		return nil
	}
	if len(bundle) > v1alpha1.MaxCABundle || len(bundle)*len(serviceBackends(b.ingress)) > routing.MaxRulesBytes {
		p.refusals[annotation] = "names a Secret whose ca.crt is too large to repeat for each backend; remove some certificates"
		return nil
	}
	p.backendTLS = &v1alpha1.BackendTLS{ServerName: ssl.serverName, CABundle: bundle}
	if len(secret.Data[v1.TLSCertKey]) == 0 {
		return nil
	}

	name := hubname.IngressClientCertificate(key)
	current, err := syncer.Get[*v1alpha1.RouteCertificate](ctx, b.hub, b.HubKey(name))
	if err != nil {
		return err
	}
	desired, invalid := routing.CopySecret(name, routing.OriginOf(kindSecret, key), secret, current)
	if invalid != nil {
		p.refusals[annotation] = fmt.Sprintf("names Secret %s, which %v", key.Name, invalid)
		return nil
	}
	p.backendTLS.ClientCertificate = name
	b.set.Dependencies = append(b.set.Dependencies, syncer.Change{Desired: desired, Current: current})
	return nil
}
