package ingressnginx_test

import (
	"testing"

	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	networkingv1 "k8s.io/api/networking/v1"
)

func TestDefaultCertificateSufficesForClientCertificates(t *testing.T) {
	in := ingressnginx.Input{Main: &networkingv1.Ingress{}}
	in.Main.Annotations = map[string]string{ingressnginx.Prefix + "auth-tls-secret": "clients"}
	in.Main.Spec.Rules = []networkingv1.IngressRule{{Host: "shop.example.com"}}

	for _, certificate := range []*ingressv1.SecretReference{nil, {Namespace: "certificates", Name: "wildcard"}} {
		in.Class.DefaultCertificate = certificate
		var problems feedback.Problems
		in.ReportClientAuth(&problems)
		if warns := len(problems) > 0; warns != (certificate == nil) {
			t.Errorf("with the certificate %v, got the problems %v", certificate, problems)
		}
	}
}
