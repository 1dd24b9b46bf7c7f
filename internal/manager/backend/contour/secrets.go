package contour

import (
	"context"
	"encoding/base64"
	"errors"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// secretState records which version of a RouteCertificate was copied to its Secret.
type secretState struct {
	// resourceVersion is the last version of the RouteCertificate that was written or found invalid.
	resourceVersion string
	// written is true if the Secret has this or an earlier version of the certificate.
	written bool
}

// syncSecrets copies the Routes' certificates to Secrets, and fills in.certificates. The garbage
// collector deletes a Secret with its RouteCertificate.
func (b *Backend) syncSecrets(ctx context.Context, in *inputs) error {
	var errs []error
	states := map[string]secretState{}
	for _, route := range in.routes {
		for _, host := range route.Spec.VirtualHosts {
			name := host.Certificate
			if _, done := states[name]; done || name == "" {
				continue
			}

			certificate := &v1alpha1.RouteCertificate{}
			key := types.NamespacedName{Namespace: in.namespace, Name: name}
			if err := b.manager.Client.Get(ctx, key, certificate); err != nil {
				errs = append(errs, client.IgnoreNotFound(err))
				continue
			}

			state, err := b.syncSecret(ctx, certificate, b.secrets[in.namespace][name])
			errs = append(errs, err)
			states[name] = state
			if state.written {
				in.certificates[name] = true
			}
		}
	}

	b.secrets[in.namespace] = states
	return errors.Join(errs...)
}

// syncSecret writes the Secret of a certificate that has changed, and returns the new state. If the
// certificate is invalid, the Secret keeps the previous version.
func (b *Backend) syncSecret(ctx context.Context, c *v1alpha1.RouteCertificate, last secretState) (secretState, error) {
	if last.resourceVersion == c.ResourceVersion {
		return last, nil
	}
	if _, err := lb.ParseCertificate([]byte(c.Spec.Certificate), []byte(c.Spec.PrivateKey)); err != nil {
		return secretState{resourceVersion: c.ResourceVersion, written: last.written}, nil
	}
	if err := b.apply(ctx, secretFor(c)); err != nil {
		return last, err
	}
	return secretState{resourceVersion: c.ResourceVersion, written: true}, nil
}

// markSecretsStale makes the next reconcile of a namespace write its Secrets again.
func (b *Backend) markSecretsStale(namespace string) {
	for name, state := range b.secrets[namespace] {
		b.secrets[namespace][name] = secretState{written: state.written}
	}
}

// secretFor returns the TLS Secret with a copy of a RouteCertificate, to which Contour's HTTPProxies refer.
// The RouteCertificate owns the Secret, so both are deleted together.
func secretFor(c *v1alpha1.RouteCertificate) *unstructured.Unstructured {
	content := fields{
		"type": string(corev1.SecretTypeTLS),
		"data": fields{
			corev1.TLSCertKey:       base64.StdEncoding.EncodeToString([]byte(c.Spec.Certificate)),
			corev1.TLSPrivateKeyKey: base64.StdEncoding.EncodeToString([]byte(c.Spec.PrivateKey)),
		},
	}
	return newObject(secretKind, c.Namespace, secretName(c.Name), content, ownerReference("RouteCertificate", c))
}
