package translate

import (
	"crypto/sha256"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/regex"
)

// convertClientAuth closes the host until routeConverter.rule supplies the Route's settings.
func (c *ruleConverter) convertClientAuth() error {
	if c.in.ClientAuth {
		c.out.ClientAuth = &lb.ClientAuth{}
	}
	return nil
}

// routeClientAuth converts a Route's settings for client certificates, which its rules with clientAuth share.
// If the settings are missing or invalid, it returns an empty value instead of nil, so that those rules fail
// closed.
func (f *validator) routeClientAuth(in *v1alpha1.ClientAuth) *lb.ClientAuth {
	if in == nil {
		return &lb.ClientAuth{}
	}

	auth, err := ClientAuth(in)
	if err != nil {
		f.degrade("spec.clientAuth", clusterv1.ReasonInvalid, "the hosts that verify clients refuse all requests: %v", err)
		return &lb.ClientAuth{}
	}
	auth.Route = f.object.Name
	return auth
}

// ClientAuth converts and checks the settings with which a Route verifies its clients' TLS certificates. It
// is exported so that the agent can run the same checks on an Ingress.
func ClientAuth(in *v1alpha1.ClientAuth) (*lb.ClientAuth, error) {
	bundle, err := CABundle(in.CABundle)
	if err != nil {
		return nil, fmt.Errorf("the CA bundle %w", err)
	}
	crl, err := revocationLists(in.CRL)
	if err != nil {
		return nil, err
	}
	if err := checkRegex(in.Subject, &regex.Set{}); err != nil {
		return nil, err
	}
	if !isPrintable(in.ErrorURL) {
		return nil, errors.New("the error URL has a character that is not ASCII; percent-encode it")
	}

	trust := sha256.Sum256(fmt.Appendf(nil, "%s%s%d", bundle, crl, in.MaxIntermediates))
	out := &lb.ClientAuth{
		TrustID:            hex.EncodeToString(trust[:16]),
		CABundle:           bundle,
		CRL:                crl,
		MaxIntermediates:   int(in.MaxIntermediates),
		Subject:            in.Subject,
		ForwardCertificate: in.ForwardCertificate,
		ErrorURL:           in.ErrorURL,
	}
	switch in.Mode {
	case v1alpha1.ClientAuthOptional:
		out.Mode = lb.ClientAuthOptional
	case v1alpha1.ClientAuthUnverified:
		out.Mode = lb.ClientAuthUnverified
	}
	return out, nil
}

// revocationLists returns the lists in a PEM text, without anything else. It checks only their outer
// structure, because package x509 refuses version 1, which OpenSSL still writes.
func revocationLists(text string) (string, error) {
	const blockType = "X509 CRL"
	lists, damaged := lb.DecodePEM(lb.SeparatePEMBlocks([]byte(text)), blockType)
	if damaged > 0 { // Omitting the list could admit revoked clients.
		return "", fmt.Errorf("revocation list %d is not valid PEM; replace it", damaged)
	}

	var out []byte
	for _, der := range lists {
		var list struct {
			Content   asn1.RawValue
			Algorithm pkix.AlgorithmIdentifier
			Signature asn1.BitString
		}
		if _, err := asn1.Unmarshal(der, &list); err != nil {
			return "", errors.New("a revocation list is invalid; replace it")
		}
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: blockType, Bytes: der})...)
	}

	if text != "" && len(out) == 0 {
		return "", errors.New("the revocation list is not in PEM format; convert it")
	}
	return string(out), nil
}
