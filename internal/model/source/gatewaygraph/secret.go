package gatewaygraph

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// secretConverter returns the copy of a Secret for the hub. Its argument is nil if the Secret does not exist.
type secretConverter func(*v1.Secret) (*v1alpha1.RouteCertificate, error)

// SecretUse records a conversion, so that it can be repeated when the Secret changes.
type SecretUse struct {
	convert secretConverter
	// Name is that of the copy, or "" if the Secret is unusable.
	Name string
}

// copySecret adds a copy of a Secret to the graph. The hub gets it only after a call of useCertificate.
// The error is a phrase such as "does not exist", which the caller puts after the Secret's name.
func (gr *Graph) copySecret(key types.NamespacedName, convert secretConverter) error {
	if gr.Input.isAssumedValid(ObjectRef{KindSecret, key}) {
		return nil // A preview does not read the contents of Secrets.
	}
	if err := gr.Input.SecretNamespaces.Check(key.Namespace); err != nil {
		return err
	}

	copied, err := convert(gr.readSecret(key))
	if err != nil {
		gr.Secrets[key] = append(gr.Secrets[key], SecretUse{convert: convert})
		return err
	}
	gr.Secrets[key] = append(gr.Secrets[key], SecretUse{convert: convert, Name: copied.Name})
	gr.Certificates[copied.Name] = copied
	return nil
}

// readSecret returns nil if the Secret does not exist.
func (gr *Graph) readSecret(key types.NamespacedName) *v1.Secret {
	secret := &v1.Secret{}
	if !gr.Input.Get(ObjectRef{KindSecret, key}, secret) {
		return nil
	}
	return secret
}

// useCertificate records that the hub needs the copy of a Secret. r is nil if the user is a Gateway.
func (gr *Graph) useCertificate(r *Route, name string) {
	gr.CertificateUsers[name]++
	r.onRemoval(func() {
		gr.CertificateUsers[name]--
		if gr.CertificateUsers[name] == 0 {
			delete(gr.CertificateUsers, name)
		}
	})
}
