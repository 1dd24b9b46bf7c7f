package secretcopy_test

import (
	"maps"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	v1 "k8s.io/api/core/v1"
)

func TestTrimSecretKeepsOnlyWhatRoutesUse(t *testing.T) {
	for kind, want := range map[v1.SecretType][]string{
		v1.SecretTypeOpaque:              {"alice", "auth", "bob", "ca.crl", "ca.crt", "tls.key"},
		v1.SecretTypeServiceAccountToken: nil,
	} {
		secret := &v1.Secret{Type: kind, Data: map[string][]byte{
			"alice": []byte("$apr1$salt$hash\n"), "auth": nil, "ca.crl": nil, "ca.crt": nil, "tls.key": nil, "token": []byte("private"),
			"bob": []byte("abNANd1rDfiNc"),
		}}
		if _, err := secretcopy.Trim(secret); err != nil {
			t.Fatal(err)
		}
		if got := slices.Sorted(maps.Keys(secret.Data)); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", kind, got, want)
		}
	}
}
