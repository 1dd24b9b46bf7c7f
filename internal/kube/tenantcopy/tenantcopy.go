// Package tenantcopy defines the ConfigMap in which the manager publishes a Tenant to its agent.
//
// Reading the Tenant itself would need a ClusterRoleBinding for each agent, and the API server visits
// every ClusterRoleBinding for every request.
package tenantcopy

import (
	"context"
	"encoding/json"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/skewclient"
	"fairlead.dev/fairlead/internal/model/skew"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// Name is the name of the ConfigMap in each Tenant's namespace.
	Name = "fairlead-tenant"

	tenantKey = "tenant.json"
	hubUIDKey = "hubUID"
)

// Copy is the content of the ConfigMap.
type Copy struct {
	// Tenant has the whole spec, but only the metadata and status that agents use.
	Tenant *v1alpha1.Tenant
	// HubUID identifies the hub in which the copy was written. A backup can carry it to another hub.
	HubUID string
}

// Encode returns the ConfigMap for a Tenant.
func Encode(t *v1alpha1.Tenant, hubUID string) (*corev1.ConfigMap, error) {
	text, err := json.Marshal(trim(t))
	if err != nil {
		return nil, fmt.Errorf("encoding Tenant %s: %w", t.Name, err)
	}
	return &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: t.NamespaceName(), Name: Name},
		Data:       map[string]string{tenantKey: string(text), hubUIDKey: hubUID},
	}, nil
}

// trim returns the part of a Tenant that the manager publishes to its agent in a ConfigMap. It omits the
// status that changes with each Service, or that describes other Tenants.
func trim(t *v1alpha1.Tenant) *v1alpha1.Tenant {
	trimmed := &v1alpha1.Tenant{
		ObjectMeta: metav1.ObjectMeta{Name: t.Name, UID: t.UID, Generation: t.Generation},
		Spec:       t.Spec,
		Status: v1alpha1.TenantStatus{
			ClusterUID: t.BoundClusterUID(),
			HubEpoch:   t.Status.HubEpoch,
			Tunnel:     t.Status.Tunnel,
		},
	}
	if c := meta.FindStatusCondition(t.Status.Conditions, v1alpha1.ConditionTunnelConnected); c != nil {
		trimmed.Status.Conditions = []metav1.Condition{{Type: c.Type, Status: c.Status}}
	}
	skew.Declare(trimmed, skew.OldAgent)
	if u := skew.UnknownOf(t); u.Required != "" {
		// The copy lacks that field, although it may be a restriction that the agent enforces.
		skew.SetUnknown(trimmed, skew.Unknown{Reader: u.Reader, Required: u.Required})
	}
	return trimmed
}

// Decode returns the copy in m, which must be that of the named Tenant.
func Decode(m *corev1.ConfigMap, tenant string) (Copy, error) {
	t := &v1alpha1.Tenant{}
	if err := skewclient.Unmarshal([]byte(m.Data[tenantKey]), t, skew.Agent); err != nil {
		return Copy{}, fmt.Errorf("decoding ConfigMap %s/%s: %w", m.Namespace, m.Name, err)
	}
	if t.Name != tenant {
		return Copy{}, fmt.Errorf("namespace %s belongs to Tenant %s; correct --tenant or --hub-namespace", m.Namespace, t.Name)
	}
	return Copy{Tenant: t, HubUID: m.Data[hubUIDKey]}, nil
}

// Read returns the copy of a Tenant from its namespace.
func Read(ctx context.Context, hub client.Reader, namespace, tenant string) (Copy, error) {
	m := &corev1.ConfigMap{}
	if err := hub.Get(ctx, client.ObjectKey{Namespace: namespace, Name: Name}, m); err != nil {
		return Copy{}, err
	}
	return Decode(m, tenant)
}
