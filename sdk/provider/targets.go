package provider

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/sdk/contract"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// selection holds the targets that a LoadBalancer selects.
type selection struct {
	targets []desiredTarget
	// groups identifies the selected TargetGroups and their generations.
	groups []contract.ObservedTargetGroup
	// drainTimeout is the default for targets that do not set their own.
	drainTimeout time.Duration
	// refused has the addresses in the TargetGroups that use a setting of a newer version, and problem names
	// the first such group. Their targets are not in targets.
	refused map[string]bool
	problem *diagnostic.Problem
}

// selectTargets returns the targets that the external load balancer should have, from the TargetGroups that l
// selects. Targets that exceed the Tenant's quota are marked and come last: they are not added, but stay if
// they are already registered.
func (p *scope) selectTargets(ctx context.Context, l *clusterv1.LoadBalancer) (selection, error) {
	selector, err := translate.Selector(l)
	if err != nil {
		return selection{}, nil // The manager reports the invalid selector on the LoadBalancer.
	}
	all := &v1alpha1.TargetGroupList{}
	if err := p.client.List(ctx, all, client.InNamespace(p.object.GetNamespace()), client.UnsafeDisableDeepCopy); err != nil {
		return selection{}, fmt.Errorf("listing TargetGroups: %w", err)
	}
	out := selection{drainTimeout: translate.DrainTimeout(l, p.class), refused: map[string]bool{}}
	groups := slices.Collect(tenancy.Items(all.Items)) // Unselected TargetGroups also count toward the Tenant's quota.
	admission := translate.Admit(groups, p.tenant)
	slices.SortFunc(groups, func(a, b *v1alpha1.TargetGroup) int { return cmp.Compare(a.Name, b.Name) })
	var overQuota []desiredTarget
	for _, g := range groups {
		if !selector.Matches(labels.Set(g.Labels)) {
			continue
		}
		out.groups = append(out.groups, contract.ObservedTargetGroup{Name: g.Name, UID: string(g.UID), Generation: g.Generation})
		if problem := lackedSettingOf("TargetGroup", g); problem != nil {
			out.problem = cmp.Or(out.problem, problem)
			for j := range g.Spec.Targets {
				out.refused[addressOf(&g.Spec.Targets[j], l.Spec.IPFamilies)] = true
			}
			continue
		}

		_, disabled := g.Annotations[clusterv1.DisabledAnnotation]
		for j := range g.Spec.Targets {
			t := p.buildTarget(l, g, j, disabled && g.DeletionTimestamp == nil)
			t.drainTimeout = out.drainTimeout
			if d := g.Spec.Targets[j].DrainTimeout; d != nil {
				t.drainTimeout = d.Duration
			}
			t.overQuota = admission.Excludes(g, j)
			if t.overQuota {
				overQuota = append(overQuota, t)
			} else {
				out.targets = append(out.targets, t)
			}
		}
	}
	out.targets = append(out.targets, overQuota...)
	return out, nil
}

// buildTarget converts target i of g for the provider. If the target has no usable address, or the Tenant may
// not use it, the result has no address, so that it is not registered, and its field missing has the reason
// for the status.
func (p *scope) buildTarget(l *clusterv1.LoadBalancer, g *v1alpha1.TargetGroup, i int, disabled bool) desiredTarget {
	x := &g.Spec.Targets[i]
	t := desiredTarget{Target: Target{Name: x.Name, Zone: x.Zone, Weight: x.EffectiveWeight(), Draining: g.IsDraining(i)}, disabled: disabled}
	t.Address = addressOf(x, l.Spec.IPFamilies)
	t.notReady = x.Ready != nil && !*x.Ready && g.Labels[v1alpha1.LabelGeneratedFrom] == string(targetstate.Machines)
	_, err := netip.ParseAddr(t.Address)
	switch {
	case t.Address == "":
		t.missing = &diagnostic.Problem{Reason: contract.ReasonNoAddress, Message: "The target has no address in the LoadBalancer's IP family yet."}
	case p.blocked != nil:
		t.missing = p.blocked
	case !p.mayServe(t.Address):
		t.missing = diagnostic.Problemf(contract.ReasonTargetNotAllowed, "Address %s is outside the Tenant's spec.targetCIDRs. Ask the hub administrator to add its range.", t.Address)
	case err != nil && !p.Supports.Names:
		t.missing = diagnostic.Problemf(contract.ReasonNotSupported, "The target has only the DNS name %s, but this provider requires an IP address. Add an IP address to the target.", t.Address)
	}
	if t.missing != nil {
		t.Address = ""
	}
	return t
}

// addressOf returns the address of t in the IP family families[0], or the primary address of t if
// families is empty.
func addressOf(t *v1alpha1.Target, families []clusterv1.IPFamily) string {
	if len(families) == 0 {
		return t.PrimaryAddress()
	}
	switch v4, v6 := t.IPs(); {
	case families[0] == clusterv1.IPv4 && v4.IsValid():
		return v4.String()
	case families[0] != clusterv1.IPv4 && v6.IsValid():
		return v6.String()
	}
	return ""
}

// healthCheck returns the health check for l's targets. If l specifies none, it returns the default
// check, but only if the provider supports custom health checks.
func (p *scope) healthCheck(l *clusterv1.LoadBalancer, controlPlane bool) *clusterv1.HealthCheck {
	if l.Spec.HealthCheck != nil || !p.Supports.HealthCheck {
		return l.Spec.HealthCheck
	}

	var classDefault *clusterv1.HealthCheck
	if p.class != nil && p.class.Spec.Defaults != nil {
		classDefault = p.class.Spec.Defaults.HealthCheck
	}
	if controlPlane {
		l = l.DeepCopy()
		l.Spec.Role = clusterv1.RoleControlPlane
	}
	return translate.ProviderHealthCheck(l, classDefault)
}
