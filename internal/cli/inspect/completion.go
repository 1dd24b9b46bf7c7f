package inspect

import (
	"cmp"
	"context"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Resources whose names Hub.Names can list for shell completion.
const (
	NamesOfTenants       = "tenants"
	NamesOfServices      = "services"
	NamesOfLoadBalancers = "loadbalancers"
	NamesOfEndpoints     = "endpoints"
	NamesOfNodes         = "nodes"
	NamesOfAddresses     = "addresses"
	NamesOfProxies       = "proxies"
	NamesOfTargetGroups  = "targetgroups"
	// NamesOfTargets is a prefix: append a TargetGroup's name to complete the names of its targets.
	NamesOfTargets = "targets/"
)

// Names returns sorted shell completion candidates for one of the NamesOf constants. Services have
// the form namespace/name. The result is empty if listing is forbidden.
func (h *Hub) Names(ctx context.Context, resource, namespace string) ([]string, error) {
	o := &Objects{}
	var out []string
	var err error
	switch resource {
	case NamesOfTenants:
		o.Tenants, err = List(ctx, h, o, resource, &v1alpha1.TenantList{}, func(l *v1alpha1.TenantList) []v1alpha1.Tenant { return l.Items })
		out = namesOf(o.Tenants)
	case NamesOfAddresses:
		o.Addresses, err = List(ctx, h, o, resource, &v1alpha1.AddressList{}, func(l *v1alpha1.AddressList) []v1alpha1.Address { return l.Items })
		for _, a := range o.Addresses {
			if a.Spec.External == nil {
				out = append(out, a.Spec.Address)
			}
			for _, public := range a.Spec.Public {
				out = append(out, cmp.Or(public.IP, public.Hostname))
			}
		}
	case NamesOfProxies:
		o.Proxies, err = List(ctx, h, o, resource, &v1alpha1.ProxyList{}, func(l *v1alpha1.ProxyList) []v1alpha1.Proxy { return l.Items })
		out = namesOf(o.Proxies)
	case NamesOfLoadBalancers, NamesOfServices:
		o.LoadBalancers, err = List(ctx, h, o, resource, &clusterv1.LoadBalancerList{}, func(l *clusterv1.LoadBalancerList) []clusterv1.LoadBalancer { return l.Items }, client.InNamespace(namespace))
		if resource != NamesOfServices {
			out = namesOf(o.LoadBalancers)
		} else {
			for _, l := range o.LoadBalancers {
				if key, ok := hubname.ServiceOf(l); ok {
					out = append(out, key.String())
				}
			}
		}
	default:
		o.TargetGroups, err = List(ctx, h, o, resource, &v1alpha1.TargetGroupList{}, func(l *v1alpha1.TargetGroupList) []v1alpha1.TargetGroup { return l.Items }, client.InNamespace(namespace))
		for _, g := range o.TargetGroups {
			switch {
			case resource == NamesOfTargetGroups, resource == NamesOfEndpoints && g.Labels[v1alpha1.LabelEndpoint] == g.Name:
				out = append(out, g.Name)
			case resource == NamesOfTargets+g.Name, resource == NamesOfNodes && IsAgentNodeGroup(g):
				for i := range g.Spec.Targets {
					out = append(out, g.Spec.Targets[i].Name)
				}
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out), err
}

func namesOf[T any, P interface {
	*T
	client.Object
}](all []*T) []string {
	var out []string
	for _, o := range all {
		out = append(out, P(o).GetName())
	}
	return out
}
