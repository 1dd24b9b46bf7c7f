package cli

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/translate"
)

func (o *Objects) backendOf(l *clusterv1.LoadBalancer) translate.Backend {
	_, class := o.classOf(l)
	return translate.BackendOf(l, class)
}

func (o *Objects) describeBackend(l *clusterv1.LoadBalancer) translate.BackendDescription {
	_, class := o.classOf(l)
	return translate.BackendOf(l, class).Describe(l, class)
}

// givenTo is the LoadBalancer that shows an address that no pool gave; nil: none does.
func givenTo(o *Objects, a netip.Addr) *clusterv1.LoadBalancer {
	for _, l := range o.LoadBalancers {
		if o.backendOf(l).Delegated && slices.ContainsFunc(l.Status.Addresses, func(x clusterv1.LoadBalancerAddress) bool { return sameAddress(x.Value, a) }) {
			return l
		}
	}
	return nil
}

// readyRung counts the members of what a Service of the hub serves: nothing is checked there, and tenants' agents say which nodes
// are ready.
func readyRung(o *Objects, l *clusterv1.LoadBalancer) Rung {
	r := Rung{Name: "members", State: OK}
	good, all := 0, 0
	for _, g := range translate.SelectedGroups(l, o.TargetGroups) {
		all += len(g.Spec.Targets)
		for i := range g.Spec.Targets {
			t := &g.Spec.Targets[i]
			if mayTakeNew(o, g, i) && ready(t) {
				good++
				continue
			}
			if len(r.Evidence) < shownEvidence {
				text := "gets no new connection"
				if g.Drains(i) {
					text = "draining"
				} else if !ready(t) {
					text = "not ready, by its cluster"
				}
				r.Evidence = append(r.Evidence, Evidence{State: Warning, Text: strings.TrimSpace(t.Name + " " + t.ServedAddress() + " " + text)})
			}
		}
	}
	r.Message = fmt.Sprintf("%d of %d are ready, by what their cluster says: nothing is checked", good, all)
	switch {
	case all == 0:
		r.State, r.Reason, r.Message = Broken, clusterv1.ReasonNoTargets, "no TargetGroup that the selector matches has a target"
	case good < all:
		r.State = Warning
	}
	return r
}

// ready: the target's cluster doesn't say otherwise.
func ready(t *v1alpha1.Target) bool { return t.Ready == nil || *t.Ready }
