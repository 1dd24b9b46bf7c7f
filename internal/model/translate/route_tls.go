package translate

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

func usesListeners(r *v1alpha1.Route) bool {
	return len(r.Spec.Listeners) > 0 || slices.ContainsFunc(r.Spec.VirtualHosts, func(v v1alpha1.VirtualHost) bool { return v.Listener != nil })
}

func listenerID(ref *v1alpha1.ListenerReference) lb.ListenerID {
	if ref == nil {
		return lb.ListenerID{}
	}
	return lb.ListenerID{Port: portNumber(ref.Port), Hostname: ref.Hostname}
}

// routeListeners converts the listeners of a Gateway, which a Route carries in spec.listeners. One that
// cannot apply its TLS settings is kept without certificates, so that it refuses all clients.
func (c *routeConverter) routeListeners(in []v1alpha1.RouteListener) (out []lb.RouteListener) {
	for i, l := range in {
		field := fmt.Sprintf("spec.listeners[%d]", i)
		if l.Hostname != "" && !isHostPattern(l.Hostname) {
			c.degrade(field, clusterv1.ReasonInvalid, "listener %q is not served because it is not a DNS name in lower case; correct it", l.Hostname)
			continue
		}
		listener, err := routeListener(&l)
		if err != nil {
			c.degrade(field, clusterv1.ReasonInvalid, "the listener on port %d refuses connections because clientCABundle %v", l.Port, err)
		}
		if len(l.Certificates) > 0 {
			listener.TLS = c.convertTLSPolicy(field+".tls", l.TLS)
		}
		if err != nil || listener.TLS.Invalid {
			listener = lb.RouteListener{ListenerID: listenerID(&l.ListenerReference)}
		}
		listener.Route = c.object.Name
		out = append(out, listener)
	}
	return out
}

// routeListener converts one listener of a Gateway, and validates the CA bundle with which it verifies client
// certificates. The error completes a sentence about clientCABundle.
func routeListener(in *v1alpha1.RouteListener) (lb.RouteListener, error) {
	out := lb.RouteListener{
		ListenerID:             listenerID(&in.ListenerReference),
		Certificates:           in.Certificates,
		Passthrough:            in.Passthrough,
		AllowUnverifiedClients: in.AllowUnverifiedClients,
	}
	if in.ClientCABundle == "" {
		return out, nil
	}
	bundle, err := CABundle(in.ClientCABundle)
	if err != nil {
		return out, err
	}
	if len(in.Certificates) == 0 {
		return out, errors.New("needs a certificate")
	}
	out.ClientCABundle = bundle
	return out, nil
}

// backendTLS converts the settings with which the proxy verifies a backend's certificate, and returns nil if
// there are none. Without subjectAltNames, the certificate must be valid for serverName.
func backendTLS(in *v1alpha1.BackendTLS) (*lb.BackendTLS, error) {
	if in == nil {
		return nil, nil
	}
	bundle, err := CABundle(in.CABundle)
	if err != nil {
		return nil, fmt.Errorf("caBundle %w", err)
	}
	out := &lb.BackendTLS{ServerName: in.ServerName, CABundle: bundle, SubjectAltNames: in.SubjectAltNames, ClientCertificate: in.ClientCertificate}
	if len(out.SubjectAltNames) == 0 {
		out.SubjectAltNames = []string{in.ServerName}
	}
	if !isHostPattern(in.ServerName) || !isPrintable(strings.Join(out.SubjectAltNames, "")) {
		return nil, errors.New("serverName must be a DNS name in lower case, and subjectAltNames must be ASCII")
	}
	return out, nil
}

// CABundle returns the certificates in a PEM text, without anything else. The error completes a sentence about the
// text. A block that is not valid PEM is omitted if others remain. That only reduces trust, whereas an error would
// also refuse the peers of the other CAs. CheckSkippedCA finds such a block.
func CABundle(text string) (string, error) {
	certificates, damaged := decodeCABundle(text)
	if len(certificates) == 0 && damaged > 0 {
		return "", fmt.Errorf("is damaged (certificate %d is not valid PEM); replace it", damaged)
	}
	if len(certificates) == 0 {
		return "", errors.New("has no certificate in PEM format; add one")
	}

	var out []byte
	for i, der := range certificates {
		// Go verifies the certificates of authenticators, and Envoy all others. Each loads some that the other refuses.
		if _, err := x509.ParseCertificate(der); err != nil && lb.CheckCertificateLayout(der) != nil {
			return "", fmt.Errorf("has an invalid certificate (certificate %d: %w); replace it", i+1, err)
		}
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return string(out), nil
}

// CheckSkippedCA returns a warning if CABundle accepts a text, but omits a damaged certificate. The warning completes a
// sentence about the text.
func CheckSkippedCA(text string) error {
	certificates, damaged := decodeCABundle(text)
	if damaged == 0 || len(certificates) == 0 {
		return nil
	}
	return fmt.Errorf("is only partly used, because certificate %d is not valid PEM; replace or remove it", damaged)
}

func decodeCABundle(text string) (certificates [][]byte, firstDamaged int) {
	return lb.DecodePEM(lb.SeparatePEMBlocks([]byte(text)), "CERTIFICATE")
}
