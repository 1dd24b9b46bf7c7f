package hubname_test

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

func TestNamesAreValidAndUnique(t *testing.T) {
	seen := map[string]types.NamespacedName{}
	for _, key := range []types.NamespacedName{
		{Namespace: "a-b", Name: "c"}, {Namespace: "a", Name: "b-c"}, {Namespace: "a", Name: "c"},
		{Namespace: "a", Name: strings.Repeat("x", 63)}, {Namespace: "a", Name: strings.Repeat("x", 62)},
		{Namespace: "a", Name: strings.Repeat("x", 51) + "-" + strings.Repeat("y", 11)},
	} {
		name := hubname.For(key)
		if len(name) > 63 || strings.Contains(name, "--") {
			t.Errorf("%s: %q", key, name)
		}
		if other, twice := seen[name]; twice {
			t.Errorf("%s and %s are both %q", key, other, name)
		}
		seen[name] = key
		l := &metav1.ObjectMeta{Name: name, Annotations: map[string]string{v1alpha1.AnnotationOrigin: "Service/" + key.String()}}
		if back, ok := hubname.ServiceOf(l); !ok || back != key {
			t.Errorf("%s: origin %s, %t", key, back, ok)
		}

		l.Name = "other"
		if _, ok := hubname.ServiceOf(l); ok {
			t.Error("ServiceOf accepted an object whose name does not match")
		}
	}
}

func TestCopiesOfSecretsHaveLongHashes(t *testing.T) {
	secret := types.NamespacedName{Namespace: "shop", Name: strings.Repeat("x", 253)}
	for _, name := range []string{
		hubname.IngressCertificate(secret),
		hubname.IngressClientCertificate(secret),
		hubname.IngressPasswords(secret.Namespace, secret.Name, false),
	} {
		if _, hash, _ := strings.Cut(name, "-"); 5*len(hash) < 128 || len(name) > 63 {
			t.Errorf("got %q, want at most 63 characters with a hash of 128 bits", name)
		}
	}
}
