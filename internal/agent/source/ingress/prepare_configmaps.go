package ingress

import (
	"context"
	"errors"
	"fmt"

	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Two annotations name a ConfigMap with headers. The agent's cache shows when a ConfigMap changes, but
// lacks its data, so the agent reads the few that it needs from the API server.

const (
	maxCachedConfigMaps = 256
	// maxConfigMapBytes exceeds the size of the headers that a rule can set.
	maxConfigMapBytes = 32 << 10
)

var errLargeConfigMap = errors.New("the ConfigMap is too large")

// prepareConfigMaps reads the ConfigMaps with headers that the annotations of ing name into p. A ConfigMap that is
// too large or that the agent may not read is recorded as a refusal. Returning an error instead would hold back the
// other changes to the Ingress, including new restrictions.
func (b *builder) prepareConfigMaps(ctx context.Context, p *ingressnginx.Prepared, ing *networkingv1.Ingress) error {
	p.ConfigMaps = ingressnginx.ConfigMaps{}
	for _, key := range ingressnginx.ConfigMapsOf(ing) {
		configMap, err := b.readConfigMap(ctx, key)
		switch {
		case apierrors.IsForbidden(err):
			b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, syncer.RejectedRetry)
			p.RefuseConfigMap(ing, key, "names a ConfigMap, which the agent may not get; apply the RBAC rules of the agent's version")
		case errors.Is(err, errLargeConfigMap):
			p.RefuseConfigMap(ing, key, fmt.Sprintf("names ConfigMap %s, which exceeds %d KiB; remove some headers", key.Name, maxConfigMapBytes>>10))
		case err != nil:
			return err
		default:
			p.ConfigMaps[key] = configMap
		}
	}
	return nil
}

// cachedConfigMap is the result of readConfigMap for one version of a ConfigMap.
type cachedConfigMap struct {
	uid       types.UID
	version   string
	configMap *v1.ConfigMap
	err       error
}

// readConfigMap returns a ConfigMap with headers that an annotation names, or nil if it does not exist. The
// agent's cache omits that data, so it reads each version once from the API server. The caller must not modify
// the result.
func (r *adapter) readConfigMap(ctx context.Context, key syncer.Key) (*v1.ConfigMap, error) {
	trimmed, err := syncer.Get[*v1.ConfigMap](ctx, r.Tenant, key)
	if err != nil || trimmed == nil {
		return nil, err
	}
	cached, _ := r.configMapCache.Get(key)
	if last, ok := cached.(cachedConfigMap); ok && last.uid == trimmed.UID && last.version == trimmed.ResourceVersion {
		return last.configMap, last.err
	}

	live, err := syncer.Get[*v1.ConfigMap](ctx, r.TenantLive, key)
	if err != nil || live == nil {
		return nil, err
	}
	result := cachedConfigMap{uid: live.UID, version: live.ResourceVersion, configMap: &v1.ConfigMap{Data: live.Data}}
	if result.configMap.Size() > maxConfigMapBytes {
		result.configMap = nil
		result.err = errLargeConfigMap
	}
	r.configMapCache.Add(key, result)
	return result.configMap, result.err
}

func (r *adapter) affectedByConfigMap(ctx context.Context, configMap *v1.ConfigMap) []syncer.Key {
	return r.users(ctx, kindConfigMap, client.ObjectKeyFromObject(configMap))
}
