package install

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestJoinAcceptsOtherClusterOnlyAfterRebind(t *testing.T) {
	withFixture(t, func(f *fixture) {
		tenant := f.addTenant("prod", "old-uid")
		_, err := f.hub.Join(f.ctx, f.cluster, prodOptions())
		f.expectRefusal(err, "kubectl fairlead replace prod")

		tenant.Annotations = map[string]string{v1alpha1.AnnotationClusterUID: testUID}
		f.must(f.hubAPI.store.Update(f.ctx, tenant))
		f.join(prodOptions())

		f.agentDeployment()
		f.hubAPI.load(tenant)
		if tenant.BoundClusterUID() != testUID || !slices.Equal(tenant.Spec.TargetCIDRs, prodOptions().TargetCIDRs) {
			f.Errorf("got cluster %s and target CIDRs %v, want the new ones", tenant.BoundClusterUID(), tenant.Spec.TargetCIDRs)
		}
	})
}

func TestLeaveWaitsForDeletedService(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(prodOptions())
		service := &corev1.Service{ObjectMeta: named("shop", "api")}
		service.Finalizers = []string{"fairlead.dev/cleanup"}
		f.clusterAPI.add(service)
		f.must(f.clusterAPI.store.Delete(f.ctx, service))

		left := make(chan error, 1)
		go func() { left <- f.hub.Leave(f.ctx, "prod", f.cluster, withoutForce) }()
		time.Sleep(time.Second)
		f.agentDeployment()

		f.clusterAPI.load(service)
		service.Finalizers = nil
		f.must(f.clusterAPI.store.Update(f.ctx, service))
		f.must(<-left)
	})
}

func TestUninstallNamesRemainingAgents(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addTenant("prod", testUID)
		f.addTenant("local", f.hub.UID)
		f.must(f.hub.PrepareUninstall(f.ctx))

		if got := strings.Join(f.progress, "\n"); !strings.Contains(got, "leave prod") || strings.Contains(got, "leave local") {
			f.Errorf("got %q, want advice for only the Tenant in another cluster", got)
		}
	})
}

// failingGet fails to read the object with one key, unless it is a Tenant.
type failingGet struct {
	client.Client
	key client.ObjectKey
}

func (c failingGet) Get(ctx context.Context, key client.ObjectKey, o client.Object, options ...client.GetOption) error {
	if _, isTenant := o.(*v1alpha1.Tenant); key == c.key && !isTenant {
		return errors.New("injected failure")
	}
	return c.Client.Get(ctx, key, o, options...)
}

func TestJoinDoesNotTakeUnreadableNamespace(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.hub.Client = failingGet{f.hub.Client, client.ObjectKey{Name: "prod"}}
		_, err := f.hub.Join(f.ctx, f.cluster, prodOptions())
		f.expectRefusal(err, "injected failure")
	})
}

func TestLeaveDoesNotSkipCleanupAfterFailedRead(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(prodOptions())
		f.cluster.Client = failingGet{f.cluster.Client, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: managerName}}
		f.expectError(f.hub.Leave(f.ctx, "prod", f.cluster, withoutForce), "injected failure")
	})
}
