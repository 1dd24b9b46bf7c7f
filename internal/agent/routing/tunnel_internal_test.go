package routing

import (
	"context"
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/targettype"
)

type fakeTunnel struct {
	syncer.Defaults
	syncer.Aliases
	published syncer.TargetSet
	refusal   *diagnostic.Problem
}

func (*fakeTunnel) TargetType() v1alpha1.TargetType { return targettype.Tunnel }

func (f *fakeTunnel) Publish(_ context.Context, set syncer.TargetSet) ([]v1alpha1.Target, *diagnostic.Problem, error) {
	f.published = set
	return set.Targets, f.refusal, nil
}

func TestNamedHostNeedsAnAlias(t *testing.T) {
	request := HostRequest{Host: "192.0.2.1", Namespace: "shop", Origin: "HTTPRoute/shop/web", Port: syncer.TargetPort{Number: 443}}
	for _, refusal := range []*diagnostic.Problem{nil, {Reason: "EndpointNotAllowed"}} {
		tunnel := &fakeTunnel{refusal: refusal}
		env := &syncer.Env{Defaults: tunnel, Aliases: tunnel}
		targets, problem, err := NewResolver(env, syncer.NewWriter(env)).ResolveHost(t.Context(), request)
		if err != nil || problem != refusal || (targets.Backend.Selector != nil) != (refusal == nil) {
			t.Errorf("refusal %v: got %+v, %v, %v", refusal, targets.Backend, problem, err)
		}
		if set := tunnel.published; set.Namespace != "shop" || !slices.Equal(set.Ports, []syncer.TargetPort{request.Port}) {
			t.Errorf("published %+v", set)
		}
	}
}
