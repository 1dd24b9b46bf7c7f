//go:build long

package capi_test

import (
	"context"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// waitForTargets waits until the cluster has n Machines and they are the LoadBalancer's only
// targets, all active. Each Machine must have a deletion hook if hooks are enabled, and none
// otherwise.
func (c *cluster) waitForTargets(n int) {
	c.t.Helper()
	kubetest.WaitSlow(c.t, c.hub.API, c.loadBalancer, waitTimeout, fmt.Sprintf("%d targets", n), func(l *clusterv1.LoadBalancer) error {
		var names []string
		for _, m := range c.machines() {
			names = append(names, m.Name)
			if hooked := targetstate.HasHook(m.Annotations, l.Name); hooked != (c.targetMode == withHooks) {
				return fmt.Errorf("Machine %s: unexpected hook presence %t; annotations: %v", m.Name, hooked, m.Annotations)
			}
		}
		targets, err := c.targets(c.t.Context())
		if err != nil {
			return err
		}
		slices.Sort(names)
		if s := l.Status; len(names) != n || !slices.Equal(s.ActiveTargets, names) || len(s.Targets) != n || !slices.Equal(targets, names) {
			return fmt.Errorf("got Machines %v, targets %v, status %+v", names, targets, s)
		}
		return nil
	})
}

// checkDraining returns an error if the Machine is a target in any state but Draining.
func (c *cluster) checkDraining(ctx context.Context, machine string) error {
	list := &v1alpha1.TargetGroupList{}
	if err := c.hub.API.List(ctx, list, client.InNamespace(c.namespace)); err != nil {
		return err
	}
	for _, g := range list.Items {
		for _, t := range g.Spec.Targets {
			if t.Name == machine && t.State != v1alpha1.TargetDraining {
				return fmt.Errorf("target is %q in TargetGroup %s", t.State, g.Name)
			}
		}
	}
	return nil
}

// targets returns the sorted target names of all TargetGroups in the namespace.
func (c *cluster) targets(ctx context.Context) ([]string, error) {
	list := &v1alpha1.TargetGroupList{}
	if err := c.hub.API.List(ctx, list, client.InNamespace(c.namespace)); err != nil {
		return nil, err
	}
	var names []string
	for _, g := range list.Items {
		for _, t := range g.Spec.Targets {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	return names, nil
}

// deleteLoadBalancer deletes the LoadBalancer and waits until it and its generated TargetGroups are
// gone.
func (c *cluster) deleteLoadBalancer() {
	c.t.Helper()
	l := c.loadBalancer
	c.hub.Delete(c.t, l)
	poll.Eventually(c.t, waitTimeout, kubetest.Describe(l)+" to be gone, with its TargetGroups", func(ctx context.Context) error {
		if err := c.hub.API.Get(ctx, client.ObjectKeyFromObject(l), l); err == nil {
			return fmt.Errorf("still exists: %+v", l.Status)
		} else if client.IgnoreNotFound(err) != nil {
			return err
		}
		if c.targetMode == manualTargets {
			return nil
		}
		groups := &v1alpha1.TargetGroupList{}
		if err := c.hub.API.List(ctx, groups, client.InNamespace(c.namespace)); err != nil {
			return err
		}
		if n := len(groups.Items); n > 0 {
			return fmt.Errorf("there are %d TargetGroups", n)
		}
		return nil
	})
}
