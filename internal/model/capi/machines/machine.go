package machines

import (
	"cmp"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/targetstate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// Machine holds all fields of a Machine or Node that affect a Plan.
type Machine struct {
	Name, UID, Zone     string
	Labels, Annotations map[string]string
	Addresses           []targetstate.Address
	// Deleting is true if the object has a deletion timestamp.
	Deleting bool
	// Unhealthy is true if the Machine has failed its MachineHealthCheck (the HealthCheckSucceeded
	// condition is false). The Machine may still be serving traffic.
	Unhealthy bool
	// Cause is set if the target should drain although no user requested it.
	Cause targetstate.Cause
	// Ready is the status of the APIServerPodHealthy condition if there is or will be one, and otherwise
	// the Node's readiness. It is "True", "False", "Unknown", or "" if neither is reported.
	Ready string
	// Infra describes the Machine's InfraMachine. Callers set it if Input.NeedsInfraMachine is true.
	Infra InfraMachine
}

// Cluster returns the name of the Machine's Cluster, or "" if it has none.
func (m *Machine) Cluster() string { return m.Labels[targetstate.ClusterNameLabel] }

// Disabled reports whether a user has set the disabled annotation.
func (m *Machine) Disabled() bool {
	_, ok := m.Annotations[clusterv1.DisabledAnnotation]
	return ok
}

// These are the bounds of a Target's virtualIPs in the CRD.
const maxVirtualIPs, maxVirtualIPLength = 2, 45

// virtualIPs returns the load balancer addresses that the Machine can claim, according to its annotation.
// Package translate reports entries that are not IP addresses.
//
// A Machine that is being deleted has none. It can lose the address before Cluster API has finished the
// deletion, which then needs the proxies to reach the cluster.
func (m *Machine) virtualIPs() (addresses []string) {
	list := m.Annotations[clusterv1.VirtualIPAnnotation]
	if list == "" || m.Deleting {
		return nil
	}
	for _, entry := range strings.SplitN(list, ",", maxVirtualIPs) {
		addresses = append(addresses, diagnostic.Truncate(strings.TrimSpace(entry), maxVirtualIPLength-len("…")))
	}
	return addresses
}

// PauseReason returns why the Machine must not be modified, or "" if it may be.
func (m *Machine) PauseReason() string {
	if _, ok := m.Annotations[clusterv1.MoveAnnotation]; ok {
		return "the Machine is being moved to another management cluster"
	}
	if _, ok := m.Annotations[clusterv1.PausedAnnotation]; ok {
		return "the Machine is paused"
	}
	return ""
}

// Read extracts from a v1beta1 or v1beta2 Cluster API Machine what decides whether it receives traffic as a
// target: its addresses, its readiness, and reasons to drain it. It ignores malformed fields.
func Read(u *unstructured.Unstructured) Machine {
	m := Machine{
		Name: u.GetName(), UID: string(u.GetUID()), Labels: u.GetLabels(), Annotations: u.GetAnnotations(),
		Deleting: u.GetDeletionTimestamp() != nil, Zone: nestedString(u, "spec", "failureDomain"),
	}
	m.Addresses = ReadAddresses(u)
	apiServerHealthy := ""
	for _, c := range slices.Concat(nestedObjects(u, "status", "conditions"), nestedObjects(u, "status", "v1beta2", "conditions")) {
		switch status := stringField(c, "status"); stringField(c, "type") {
		case "NodeReady":
			m.Ready = status
		case "APIServerPodHealthy":
			apiServerHealthy = status
		case "Updating":
			if status == "True" {
				m.Cause = targetstate.InPlaceUpdate
			}
		case "HealthCheckSucceeded":
			m.Unhealthy = m.Unhealthy || status == "False"
		}
	}
	if apiServerHealthy == "" && expectsAPIServerCondition(u) {
		apiServerHealthy = "Unknown" // A Node can be ready before its API server listens.
	}
	m.Ready = cmp.Or(apiServerHealthy, m.Ready)
	if m.Annotations[targetstate.EtcdLeavingAnnotation] == "true" {
		m.Cause = targetstate.LeavingEtcd
	}
	return m
}

// expectsAPIServerCondition reports whether the Machine's owner sets the condition APIServerPodHealthy.
func expectsAPIServerCondition(u *unstructured.Unstructured) bool {
	owner := metav1.GetControllerOf(u)
	return owner != nil && owner.Kind == "KubeadmControlPlane"
}

// ReadAddresses returns status.addresses of a Machine or InfraMachine.
func ReadAddresses(u *unstructured.Unstructured) []targetstate.Address {
	var out []targetstate.Address
	for _, a := range nestedObjects(u, "status", "addresses") {
		out = append(out, targetstate.Address{Type: stringField(a, "type"), Value: stringField(a, "address")})
	}
	return out
}

func nestedString(u *unstructured.Unstructured, fields ...string) string {
	s, _, err := unstructured.NestedString(u.Object, fields...)
	if err != nil {
		return ""
	}
	return s
}

// nestedObjects returns the objects in a list field without copying them.
func nestedObjects(u *unstructured.Unstructured, fields ...string) []map[string]any {
	v, _, err := unstructured.NestedFieldNoCopy(u.Object, fields...)
	if err != nil {
		return nil
	}
	items, ok := v.([]any)
	if !ok {
		return nil
	}
	var out []map[string]any
	for _, i := range items {
		if o, ok := i.(map[string]any); ok {
			out = append(out, o)
		}
	}
	return out
}

func stringField(o map[string]any, field string) string {
	s, ok := o[field].(string)
	if !ok {
		return ""
	}
	return s
}
