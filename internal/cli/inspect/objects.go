// Package inspect reads a hub or tenant cluster into Objects, and derives the state of proxies,
// targets and Routes that several commands report. It modifies no objects.
//
// Start with Objects, and with Hub.ReadAll, which fills it. A user may lack permission for some kinds, so the readers
// record those in Objects.Forbidden and the commands report what they can.
package inspect

import (
	"cmp"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// Objects holds the objects that a command read from the hub and, optionally, a tenant cluster.
type Objects struct {
	// Now is the current time by the hub's clock.
	Now           time.Time
	LoadBalancers []*clusterv1.LoadBalancer
	TargetGroups  []*v1alpha1.TargetGroup
	Routes        []*v1alpha1.Route
	Classes       []*v1alpha1.LoadBalancerClass
	Pools         []*v1alpha1.AddressPool
	Addresses     []*v1alpha1.Address
	Tenants       []*v1alpha1.Tenant
	Proxies       []*v1alpha1.Proxy
	Reports       []*v1alpha1.ProxyReport
	Leases        []*coordinationv1.Lease
	// DNSRecords is set only by ReadAll.
	DNSRecords []*v1alpha1.DNSRecord
	// Services is nil if the tenant cluster was not queried.
	Services []*corev1.Service
	// Ingresses holds the Ingress being explained. It is nil if the tenant cluster was not queried.
	Ingresses []*networkingv1.Ingress
	// Gateways, ListenerSets and GatewayRoutes hold the object being explained. They are nil if the
	// tenant cluster was not queried.
	Gateways      []*gwv1.Gateway
	ListenerSets  []*gwv1.ListenerSet
	GatewayRoutes []*GatewayRoute
	// RoutePolicies holds those in the namespaces of that object and its parents. UnreadPolicyNamespaces
	// names the namespaces in which the user may not list them.
	RoutePolicies          []*policyv1.RoutePolicy
	UnreadPolicyNamespaces []string
	// Nodes is nil if the tenant cluster was not queried.
	Nodes []*corev1.Node
	// Machines holds the Machines or hub Nodes that drain.ReadMachines loaded. PauseReasons maps the UID of
	// a paused Machine to the reason.
	Machines     []*unstructured.Unstructured
	PauseReasons map[types.UID]string
	// Events holds the events of the Service, Ingress and LoadBalancer being explained.
	Events []*eventsv1.Event
	// EventsForbidden lists the kinds (Service, Ingress, LoadBalancer) whose events the user cannot list.
	EventsForbidden []string
	// HubUID is the UID of the hub's kube-system namespace, or empty if it was not read.
	HubUID string
	// SharedManagerNode names the Node that runs all managers although another Node could run one.
	SharedManagerNode string
	// UnschedulableManager names a manager's Pod that no Node accepts.
	UnschedulableManager string
	// Forbidden lists the resources that the user cannot list, such as "proxies".
	Forbidden []string
	// Failed is the part of Forbidden that is missing because a request failed. See Hub.Partial.
	Failed []string
	// HubUnread says why only the tenant cluster was read. It is empty if the hub was read.
	HubUnread string
}

// IsForbidden reports whether the user lacks permission to list a resource, such as "proxies".
func (o *Objects) IsForbidden(resource string) bool { return slices.Contains(o.Forbidden, resource) }

// AnyForbidden reports whether the user lacks permission to list at least one of the resources.
func (o *Objects) AnyForbidden(resources ...string) bool {
	return slices.ContainsFunc(resources, o.IsForbidden)
}

// TenantOf returns the Tenant that owns a hub namespace, or nil.
func (o *Objects) TenantOf(namespace string) *v1alpha1.Tenant {
	return tenancy.TenantOf(namespace, slices.Values(o.Tenants))
}

// Admission determines which targets in a namespace fit within the Tenant's quota.
func (o *Objects) Admission(namespace string) translate.Admission {
	groups := slices.DeleteFunc(slices.Clone(o.TargetGroups), func(g *v1alpha1.TargetGroup) bool { return g.Namespace != namespace })
	return translate.Admit(groups, o.TenantOf(namespace))
}

// ClassOf returns the class of l, falling back to the Tenant's default and then the hub's. If the
// class does not exist, it returns the name and nil.
func (o *Objects) ClassOf(l *clusterv1.LoadBalancer) (string, *v1alpha1.LoadBalancerClass) {
	name := l.Spec.ClassName
	if name == "" {
		name = tenancy.DefaultClass(o.TenantOf(l.Namespace), slices.Values(o.Classes))
	}
	for _, c := range o.Classes {
		if c.Name == name {
			return name, c
		}
	}
	return name, nil
}

// Proxy returns the named Proxy, or nil.
func (o *Objects) Proxy(name string) *v1alpha1.Proxy {
	for _, p := range o.Proxies {
		if p.Name == name {
			return p
		}
	}
	return nil
}

// LoadBalancer returns the named LoadBalancer, or nil.
func (o *Objects) LoadBalancer(namespace, name string) *clusterv1.LoadBalancer {
	for _, l := range o.LoadBalancers {
		if l.Namespace == namespace && l.Name == name {
			return l
		}
	}
	return nil
}

// DescribeOrigin names the tenant's object from which an agent generated a hub object, such as
// "Service default/web in prod-eu". It returns "" for other objects.
func DescribeOrigin(object metav1.Object) string {
	origin := object.GetAnnotations()[v1alpha1.AnnotationOrigin]
	if origin == "" {
		return ""
	}
	return strings.Replace(origin, "/", " ", 1) + " in " + object.GetNamespace()
}

// DescribeGroup returns the name by which messages refer to a TargetGroup. Users do not know the generated name
// of a group of Pods, so that is named after a Service, Ingress or Gateway that uses it. Any other group keeps
// its own name.
func (o *Objects) DescribeGroup(g *v1alpha1.TargetGroup) string {
	name := "TargetGroup " + g.Namespace + "/" + g.Name
	if g.Labels[v1alpha1.LabelPods] == "" {
		return name
	}
	if users := SelectingLoadBalancers(o, g); len(users) > 0 {
		return cmp.Or(DescribeOrigin(users[0]), name)
	}
	for _, r := range o.Routes {
		if RouteUses(r, g) {
			return cmp.Or(DescribeOrigin(r), name)
		}
	}
	return name
}

// Lease returns the named Lease, or nil.
func (o *Objects) Lease(namespace, name string) *coordinationv1.Lease {
	for _, l := range o.Leases {
		if l.Namespace == namespace && l.Name == name {
			return l
		}
	}
	return nil
}

// LeaseAge returns the time since l was renewed, or false if l is nil or was never renewed.
func (o *Objects) LeaseAge(l *coordinationv1.Lease) (time.Duration, bool) {
	if l == nil || l.Spec.RenewTime == nil {
		return 0, false
	}
	return max(o.Now.Sub(l.Spec.RenewTime.Time), 0), true
}

// CurrentCondition returns the condition of the given type, or nil if it is missing or from another
// generation.
func CurrentCondition(list []metav1.Condition, kind string, generation int64) *metav1.Condition {
	if c := conditions.Current(list, kind, generation); c != nil {
		return c
	}
	return conditions.Current(list, kind, 0)
}

// BackendOf returns the backend that implements l.
func (o *Objects) BackendOf(l *clusterv1.LoadBalancer) translate.Backend {
	_, class := o.ClassOf(l)
	return translate.BackendOf(l, class)
}

// DescribeBackend returns the texts that describe the backend of l.
func (o *Objects) DescribeBackend(l *clusterv1.LoadBalancer) translate.BackendDescription {
	_, class := o.ClassOf(l)
	return translate.BackendOf(l, class).Describe(l, class)
}
