package service

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
)

type newInternalClass struct{ syncer.Defaults }

func (newInternalClass) InternalClass() string { return "new" }

func TestInternalServiceFollowsTenantUntilItHasAnAddress(t *testing.T) {
	r := &adapter{Env: &syncer.Env{Defaults: newInternalClass{}}}
	l := syncer.LoadBalancer("web", map[string]string{v1alpha1.AnnotationInternal: "true"}, clusterv1.LoadBalancerSpec{ClassName: "old"})
	for addresses, want := range []string{"new", "old"} {
		l.Status.Addresses = make([]clusterv1.LoadBalancerAddress, addresses)
		if got, replace := r.internalClass(l); got != want || replace {
			t.Errorf("with %d addresses: got %q, %t; want %q, false", addresses, got, replace, want)
		}
	}
}
