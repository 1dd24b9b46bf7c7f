package gateway

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
)

// secretConverter returns the copy of a Secret for the hub. Its argument is nil if the Secret does not exist.
type secretConverter func(*v1.Secret) (*v1alpha1.RouteCertificate, error)

// secretUse records a conversion, so that it can be repeated when the Secret changes.
type secretUse struct {
	convert secretConverter
	// name is that of the copy, or "" if the Secret is unusable.
	name string
}

// copySecret adds a copy of a Secret to the model. The hub gets it only after a call of useCertificate.
// The error completes a sentence about the Secret.
func (m *model) copySecret(key syncer.Key, convert secretConverter) error {
	if m.in.assumes(reference{kindSecret, key}) {
		return nil
	}
	if err := m.in.secretNamespaces.Check(key.Namespace); err != nil {
		return err
	}

	copied, err := convert(m.readSecret(key))
	if err != nil {
		m.secrets[key] = append(m.secrets[key], secretUse{convert: convert})
		return err
	}
	m.secrets[key] = append(m.secrets[key], secretUse{convert: convert, name: copied.Name})
	m.certificates[copied.Name] = copied
	return nil
}

// readSecret returns nil if the Secret does not exist.
func (m *model) readSecret(key syncer.Key) *v1.Secret {
	secret := &v1.Secret{}
	if !m.in.get(reference{kindSecret, key}, secret) {
		return nil
	}
	return secret
}

// useCertificate records that the hub needs the copy of a Secret. r is nil if the user is a Gateway.
func (m *model) useCertificate(r *route, name string) {
	m.certificateUsers[name]++
	r.onRemoval(func() {
		m.certificateUsers[name]--
		if m.certificateUsers[name] == 0 {
			delete(m.certificateUsers, name)
		}
	})
}
