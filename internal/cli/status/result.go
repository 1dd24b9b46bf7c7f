package status

import (
	"cmp"

	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The types in this file define the -o json and -o yaml output. Scripts depend on them, so do not
// rename or remove fields or change their meaning.

// Overview is the output of the status command.
type Overview struct {
	// Healthy is true if no problem is Broken or Waiting.
	Healthy bool `json:"healthy"`
	// HubVersion is the version of the leading manager. It is omitted if it is unknown.
	HubVersion string `json:"hubVersion,omitempty"`
	// Problems is sorted with the most severe first.
	Problems []Problem    `json:"problems"`
	Tenants  []TenantLine `json:"tenants"`
	Totals   Totals       `json:"loadBalancers"`
	// Routes counts a programmed Route as ready.
	Routes Totals `json:"routes"`
	// Lines lists the LoadBalancers for the text output and the dashboard.
	Lines []LoadBalancerLine `json:"-"`
	// RouteLines lists the Routes for the dashboard.
	RouteLines []RouteLine `json:"-"`
	Pools      []PoolLine  `json:"pools"`
	Proxies    []ProxyLine `json:"proxies"`
	// Forbidden lists the resources that the user cannot list.
	Forbidden []string `json:"forbidden,omitempty"`
}

// Problem describes an object that needs attention.
type Problem struct {
	State   output.State `json:"state"`
	Object  string       `json:"object"`
	Reason  string       `json:"reason,omitempty"`
	Message string       `json:"message"`
	Since   *metav1.Time `json:"since,omitempty"`
	// Title names the Service, Ingress or Gateway from which Object was generated.
	Title string `json:"title,omitempty"`
	// Affected names the other objects that have this problem. They have no entry of their own for it.
	Affected []string `json:"affected,omitempty"`
	// Fix is the suggested remedy, unless Message includes it.
	Fix string `json:"fix,omitempty"`
}

// Name returns the name by which users know the object.
func (p Problem) Name() string { return cmp.Or(p.Title, p.Object) }

// AffectedNames returns the first names in Affected, and counts the rest.
func (p Problem) AffectedNames() string { return diagnostic.List(p.Affected, output.MaxListedNames) }

// Totals counts LoadBalancers or Routes by state.
type Totals struct {
	Total    int `json:"total"`
	Ready    int `json:"ready"`
	Degraded int `json:"degraded"` // included in Ready
	Waiting  int `json:"waiting"`
	NotReady int `json:"notReady"`
	Deleting int `json:"deleting"`
}

// TenantLine summarizes a Tenant.
type TenantLine struct {
	Name          string `json:"name"`
	Namespace     string `json:"namespace"`
	Ready         string `json:"ready"`
	Agent         string `json:"agent"`
	LoadBalancers int    `json:"loadBalancers"`
	Addresses     int    `json:"addresses"`
	Targets       string `json:"targets"`
	// AgentVersion is the last version that the agent reported, if any.
	AgentVersion string `json:"agentVersion,omitempty"`
	// Tunnel is the status of the condition TunnelConnected. It is omitted if the Tenant has no tunnel.
	Tunnel string `json:"tunnel,omitempty"`
}

// LoadBalancerLine summarizes a LoadBalancer.
type LoadBalancerLine struct {
	Namespace, Name, Origin string
	State                   output.State
	Address, Class, Reason  string
	AnnouncedBy             string
}

// RouteLine summarizes a Route.
type RouteLine struct {
	LoadBalancerLine
	Hostnames []string
}

// PoolLine summarizes an AddressPool.
type PoolLine struct {
	Name      string `json:"name"`
	Free      int64  `json:"free"`
	Allocated int64  `json:"allocated"`
	Releasing int64  `json:"releasing"`
	// Reservations is the length of the pool's status.reserved.
	Reservations int `json:"reservations,omitempty"`
}

// ProxyLine summarizes a Proxy.
type ProxyLine struct {
	Name                   string       `json:"name"`
	Pool                   string       `json:"pool"`
	State                  output.State `json:"state"`
	Text                   string       `json:"text"`
	Dataplane              string       `json:"dataplane"`
	AppliedResourceVersion string       `json:"appliedResourceVersion"`
	// Frontends counts the ports that the proxy serves, and Announced the addresses that it announces.
	// They are omitted if the proxy does not currently report them.
	Frontends *int32 `json:"frontends,omitempty"`
	Announced *int32 `json:"announced,omitempty"`
}
