//go:build long

package test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/providers/aws/api"
	"fairlead.dev/fairlead/providers/aws/elb"
	"fairlead.dev/fairlead/sdk/provider"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"k8s.io/apimachinery/pkg/api/meta"
)

const (
	networkKind = "AWSNetworkLoadBalancer"
	classicKind = "AWSELBClassicLoadBalancer"
)

// newObject returns a valid object of the given kind, and a pointer to its spec.
func (c *cloud) newObject(kind string) (provider.Object, *api.CommonSpec) {
	spec := api.CommonSpec{Region: region, Subnets: c.subnets[:2], SecurityGroups: c.securityGroups[:1]}
	if kind == classicKind {
		o := &api.AWSELBClassicLoadBalancer{Spec: spec}
		return o, &o.Spec
	}
	o := &api.AWSNetworkLoadBalancer{Spec: api.NetworkSpec{CommonSpec: spec}}
	return o, &o.Spec.CommonSpec
}

// newProvider returns a provider for a hub without Cluster API Provider AWS.
func (c *cloud) newProvider() *elb.Provider {
	return elb.New(elb.Config{AWS: c.config(), Mapper: meta.NewDefaultRESTMapper(nil)})
}

// fixture calls the provider directly for one load balancer.
type fixture struct {
	*cloud
	provider.Desired
	t    *testing.T
	p    *elb.Provider
	spec *api.CommonSpec
}

func (c *cloud) newFixture(t *testing.T, kind string) *fixture {
	f := &fixture{cloud: c, t: t, p: c.newProvider()}
	f.Object, f.spec = c.newObject(kind)
	f.Object.SetNamespace("default")
	f.Object.SetName("api")
	f.Owner, f.Ports = t.Name(), []clusterv1.Port{{Port: 443, TargetPort: 6443}}
	f.Ref.Desired = &f.Desired
	t.Cleanup(func() { c.set(func() { c.reject, c.crashAt, c.provisioning = nil, 0, false }) })
	return f
}

func (f *fixture) network() *api.NetworkSpec { return &f.Object.(*api.AWSNetworkLoadBalancer).Spec }

// sync makes the calls of one reconcile. It fails if the load balancer still differs afterward.
func (f *fixture) sync(addresses ...string) error {
	s, err := f.p.Ensure(f.t.Context(), f.Desired)
	if err != nil {
		return err
	}
	f.ID = s.ID
	var targets []provider.Target
	var want []provider.TargetState
	for _, a := range addresses {
		targets, want = append(targets, provider.Target{Address: a}), append(want, provider.TargetState{Address: a, Health: provider.TargetActive})
	}
	if err := f.p.SetTargets(f.t.Context(), f.Ref, targets); err != nil {
		return err
	}
	if s, err = f.p.Describe(f.t.Context(), f.Ref); err == nil && (len(s.Drift) > 0 || s.Pending != "" || !slices.Equal(s.Targets, want)) {
		err = fmt.Errorf("got state %+v, want active targets %v", s, addresses)
	}
	return err
}

func (f *fixture) describe() provider.State {
	f.t.Helper()
	s, err := f.p.Describe(f.t.Context(), f.Ref)
	kubetest.Must(f.t, err)
	return s
}

// update changes the desired settings that both kinds support.
func (f *fixture) update() {
	f.Ports = []clusterv1.Port{{Port: 443, TargetPort: 7443}, {Port: 8132, TargetPort: 8132}}
	f.spec.Subnets, f.spec.SecurityGroups = f.subnets[1:], f.securityGroups[1:]
	f.spec.AdditionalTags = []api.Tag{{Key: "team", Value: "platform"}}
}

// delete calls Delete until the load balancer is gone.
func (f *fixture) delete() error {
	for range 2 {
		if err := f.p.Delete(f.t.Context(), f.Ref); errors.Is(err, provider.ErrNotFound) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return errors.New("the load balancer still exists")
}

func wantTerminal(t *testing.T, err error, text string) {
	t.Helper()
	if !provider.IsTerminal(err) || !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v, want a terminal error that contains %q", err, text)
	}
}
