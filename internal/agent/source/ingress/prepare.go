package ingress

// Some annotations refer to Secrets, ConfigMaps and Services. The builder reads those before the
// translation, so that a missing object rejects the Ingress like an invalid annotation. The step for each
// feature is in a prepare_*.go.

import (
	"context"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	"fairlead.dev/fairlead/internal/model/translate"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
)

// prepare reads the Secrets, ConfigMaps and Services that the ingress-nginx annotations of main refer to, as
// input for ingressnginx.Translate. An unusable object is not an error: it causes a warning, or a refusal in
// the result, which counts like an invalid annotation. main is b.ingress or, for a canary, the Ingress whose
// requests it shares. mainRoute may be nil.
func (b *builder) prepare(ctx context.Context, main *networkingv1.Ingress, mainRoute *v1alpha1.Route) (ingressnginx.Prepared, error) {
	needs := ingressnginx.NeedsOf(main)
	p := ingressnginx.Prepared{Refusals: map[string]string{}}
	if err := b.preparePasswords(ctx, &p, main.Namespace, needs); err != nil {
		return p, err
	}
	if err := b.prepareClientAuth(ctx, &p, main.Namespace, needs); err != nil {
		return p, err
	}
	if needs.Rejected {
		return p, nil
	}

	if err := b.prepareBackendTLS(ctx, &p, main.Namespace, needs); err != nil {
		return p, err
	}
	if err := b.checkAffinity(ctx, &p, needs.Affinity); err != nil {
		return p, err
	}
	if err := b.prepareFallback(ctx, &p, main, mainRoute, needs.FallbackService); err != nil {
		return p, err
	}
	if err := b.prepareClassBackend(ctx, &p, mainRoute); err != nil {
		return p, err
	}
	if err := b.prepareMirror(ctx, &p, mainRoute, needs.Mirror); err != nil {
		return p, err
	}
	if err := b.prepareConfigMaps(ctx, &p, main); err != nil {
		return p, err
	}
	err := b.prepareExternalAuth(ctx, &p, mainRoute, needs)
	return p, err
}

// readSecret returns nil if the Secret does not exist, or if the agent may not read it.
func (b *builder) readSecret(ctx context.Context, key syncer.Key) (*v1.Secret, error) {
	if forbidden := b.SecretNamespaces.Check(key.Namespace); forbidden != nil {
		b.problems.Add(feedback.ReasonSecretNotAllowed, "Secret %s counts as missing because it %v", key, forbidden)
		return nil, nil
	}
	return syncer.Get[*v1.Secret](ctx, b.Tenant, key)
}

// readCASecret returns the Secret that an annotation names. If it is missing or in another namespace, the
// result is nil and p records the refusal.
func (b *builder) readCASecret(ctx context.Context, p *ingressnginx.Prepared, annotation, namespace, reference string) (*v1.Secret, error) {
	key, ok := ingressnginx.LocalReference(namespace, reference)
	if !ok {
		p.Refusals[annotation] = ingressnginx.OtherNamespace(annotation)
		return nil, nil
	}

	secret, err := b.readSecret(ctx, key)
	if err != nil {
		return nil, err
	}
	if secret == nil {
		p.Refusals[annotation] = fmt.Sprintf("names Secret %s, which does not exist; create it with the key ca.crt", key.Name)
		return nil, nil
	}

	if skipped := translate.CheckSkippedCA(string(secret.Data[secretcopy.CAKey])); skipped != nil {
		b.problems.Add(feedback.ReasonInvalidCertificate, "The key ca.crt of Secret %s %v", key.Name, skipped)
	}
	return secret, nil
}
