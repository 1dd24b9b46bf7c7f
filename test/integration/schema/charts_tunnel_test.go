//go:build e2e

package schema_test

import (
	"context"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/tunnel/aliastable"
	"fairlead.dev/fairlead/internal/tunnel/connectorstate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1apply "k8s.io/client-go/applyconfigurations/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func testTunnelPermissions(t *testing.T, c *kubetest.Cluster) {
	const namespace = v1alpha1.SystemNamespace
	agent := dryRun{t, kubetest.Client(t, c.ConfigFor(t, namespace, v1alpha1.AgentServiceAccount))}
	connector := dryRun{t, kubetest.Client(t, c.ConfigFor(t, namespace, connectorstate.Name))}

	configMap := func(name, label string) *corev1.ConfigMap {
		return &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name, Labels: map[string]string{label: "true"}}}
	}
	agent.create(configMap("fairlead-tunnel-networks", aliastable.Label), "its alias table")
	agent.create(configMap(aliastable.ShardName(0), "owner"), "its own labels")
	agent.create(configMap(aliastable.ShardName(0), aliastable.Label), "")
	connector.create(configMap(aliastable.ShardName(0), aliastable.Label), "cannot create")

	keys := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: connectorstate.Name}}
	for kind, denial := range map[corev1.SecretType]string{corev1.SecretTypeOpaque: "", "helm.sh/release.v1": "type Opaque"} {
		agent.expect("apply", keys, denial, func(ctx context.Context, _ client.Object) error {
			return agent.c.Apply(ctx, corev1apply.Secret(keys.Name, namespace).WithType(kind), client.FieldOwner("test"), client.DryRunAll)
		})
	}

	list := func(ctx context.Context, o client.Object) error {
		return connector.c.List(ctx, &corev1.SecretList{}, client.InNamespace(namespace), client.MatchingFields{"metadata.name": o.GetName()})
	}
	connector.expect("list", keys, "", list)
	connector.expect("list", &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "fairlead-hub"}}, "cannot list", list)
}
