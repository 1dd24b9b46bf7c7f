package ingressnginx

import (
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/types"
)

func TestReferencesCoverSpecAndAnnotations(t *testing.T) {
	ing := newIngress("a.test Prefix / app", "tls server a.test",
		"auth-secret=web/users", "proxy-ssl-secret=backends", "auth-tls-secret=clients",
		"default-backend=errors", "mirror-target=http://copy.test.svc$request_uri", "auth-url=http://sso.auth.svc")
	ing.Annotations[AuthCAAnnotation] = "sso"

	if got, want := fmt.Sprint(SecretsOf(ing)), "[web/server web/users web/backends web/clients web/sso]"; got != want {
		t.Errorf("got the Secrets %s, want %s", got, want)
	}
	if got, want := fmt.Sprint(ServicesOf(ing)), "[web/app web/errors test/copy auth/sso]"; got != want {
		t.Errorf("got the Services %s, want %s", got, want)
	}
	if got := SecretsOf(newIngress("auth-secret=other/users")); len(got) > 0 {
		t.Errorf("got the Secrets %s of another namespace", got)
	}
}

func TestRefusedConfigMapRejectsOnlyItsAnnotation(t *testing.T) {
	ing := newIngress("a.test Prefix / app", "custom-headers=large", "auth-url=http://sso.test", "auth-proxy-set-headers=small")
	prepared := Prepared{Refusals: map[string]string{}}
	prepared.RefuseConfigMap(ing, types.NamespacedName{Namespace: "web", Name: "large"}, "is too large")

	got := Translate(Input{Main: ing, Prepared: prepared})
	if !got.Rejected || len(got.Problems) != 1 || !strings.HasSuffix(got.Problems[0].Message, "custom-headers is too large") {
		t.Errorf("got rejected=%t with %v", got.Rejected, got.Problems)
	}
}
