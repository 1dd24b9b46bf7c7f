package connectors

import (
	"encoding/json"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/kube/tenantcopy"
	"fairlead.dev/fairlead/internal/tunnel/connectorstate"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

// fixture has one fake API server for both clusters.
type fixture struct {
	*testing.T
	api    client.Client
	keeper *Keeper
	tenant *v1alpha1.Tenant
	secret *corev1.Secret
	lease  *coordinationv1.Lease
}

func withFixture(t *testing.T, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{
			T:      t,
			tenant: &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "prod"}},
			secret: &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: connectorstate.Name}},
			lease:  &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: v1alpha1.AgentLease}},
		}
		f.tenant.Spec = v1alpha1.TenantSpec{Tunnel: true, Classes: []string{"a", "b"}}
		f.tenant.Status.Tunnel = &v1alpha1.TenantTunnel{AliasCIDR: "240.1.0.0/16"}
		f.tenant.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionTunnelConnected, Status: metav1.ConditionTrue}}

		scheme, err := kubeclient.Scheme()
		f.must(err)
		f.api = fake.NewClientBuilder().WithScheme(scheme).Build()
		f.must(f.api.Create(t.Context(), f.tenantCopy()))
		f.must(f.api.Create(t.Context(), f.lease))
		f.keeper = &Keeper{
			Enabled: true, TenantName: "prod", Namespace: "prod", Logger: slog.New(slog.DiscardHandler),
			Settings: f.api, ClusterLive: f.api, Cluster: f.api, Hub: f.api,
		}
		test(f)
	})
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) tenantCopy() *corev1.ConfigMap {
	f.Helper()
	published, err := tenantcopy.Encode(f.tenant, "hub")
	f.must(err)
	return published
}

func (f *fixture) sync() *connectorstate.State {
	f.Helper()
	f.must(f.keeper.sync(f.Context()))
	f.must(f.api.Get(f.Context(), client.ObjectKeyFromObject(f.secret), f.secret))
	state, err := connectorstate.Decode(f.secret.Data)
	f.must(err)
	return state
}

// accept plays the manager.
func (f *fixture) accept() {
	f.Helper()
	f.must(f.api.Get(f.Context(), client.ObjectKeyFromObject(f.lease), f.lease))
	f.must(json.Unmarshal([]byte(f.lease.Annotations[v1alpha1.AnnotationTunnelConnectors]), &f.tenant.Status.Tunnel.Connectors))
	f.must(f.api.Patch(f.Context(), f.tenantCopy(), client.Merge))
}

func TestKeysRotateOneAtATime(t *testing.T) {
	withFixture(t, func(f *fixture) {
		first := f.sync().Keys
		f.accept()
		f.sync()

		for range 2 { // The hub does not show the first rotation.
			time.Sleep(DefaultKeyLifetime)
			if keys := f.sync().Keys; keys[0].Current != first[0].Next || keys[1].Current != first[1].Current {
				f.Fatal("want only connector 0 on its next key")
			}
		}
		f.accept()
		if f.sync().Keys[1].Current != first[1].Current {
			f.Fatal("connector 1 did not wait for the keys to propagate")
		}
		time.Sleep(propagationTime)
		if keys := f.sync().Keys; keys[0].Current != first[0].Next || keys[1].Current != first[1].Next {
			f.Error("want both connectors on their next keys")
		}
	})
}

func TestLostSecretGetsNewKeys(t *testing.T) {
	withFixture(t, func(f *fixture) {
		old := f.sync().Keys[0]
		f.accept()
		f.must(f.api.Delete(f.Context(), f.secret))

		if keys := f.sync().Keys[0]; keys.Current == old.Current || keys.Accepted {
			f.Error("want a new key that is not accepted yet")
		}
		f.accept()
		if !f.sync().Keys[0].Accepted {
			f.Error("the new key is not accepted")
		}
	})
}

func TestSecretHasProxiesOfAllowedClasses(t *testing.T) {
	withFixture(t, func(f *fixture) {
		for name, proxy := range map[string]string{"a": "edge", "b": "edge", "forbidden": "core"} {
			class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: name}}
			class.Status.Tunnel = &v1alpha1.ClassTunnel{Proxies: []v1alpha1.TunnelPeer{{Name: proxy}}}
			f.must(f.api.Create(f.Context(), class))
		}
		if got := f.sync().Proxies; len(got) != 1 || got[0].Name != "edge" {
			f.Errorf("got the proxies %v, want only edge", got)
		}

		version := f.secret.ResourceVersion
		f.sync()
		if f.secret.ResourceVersion != version {
			f.Error("the Secret was written without a change")
		}
	})
}

func TestAgentWithoutConsentWithdrawsKeys(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.sync()
		f.accept()
		f.keeper.Enabled = false
		f.sync()
		f.accept()
		if got := f.tenant.Status.Tunnel.Connectors; len(got) > 0 {
			f.Errorf("got the connectors %v, want none", got)
		}
	})
}
