package proxystate

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strconv"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/verdict"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// Lease holds the annotations of a proxy's Lease, which say what resource versions the proxy has
// applied.
type Lease struct {
	instanceID string
	applied    Vector
	// sequence is the status.sequence of the Proxy when the Lease was written.
	sequence int64
}

// SameInstance reports whether one process of a proxy wrote both Leases.
func (l Lease) SameInstance(other Lease) bool { return l.instanceID == other.instanceID }

// ParseLease parses the annotations of a proxy's Lease. After an error the result is still usable,
// but lists no applied resource versions.
func ParseLease(annotations map[string]string) (Lease, error) {
	l := Lease{instanceID: annotations[v1alpha1.AnnotationInstanceID]}
	if s := annotations[v1alpha1.AnnotationSequence]; s != "" {
		var err error
		if l.sequence, err = strconv.ParseInt(s, 10, 64); err != nil {
			return l, fmt.Errorf("parsing annotation %s: %w", v1alpha1.AnnotationSequence, err)
		}
	}
	if s := annotations[v1alpha1.AnnotationAppliedResourceVersions]; s != "" {
		var t v1alpha1.ResourceVersions
		if err := json.Unmarshal([]byte(s), &t); err != nil {
			return l, fmt.Errorf("parsing annotation %s: %w", v1alpha1.AnnotationAppliedResourceVersions, err)
		}
		l.applied = ParseVector(t)
	}
	return l, nil
}

// Observation holds the state of a proxy that is not part of its Proxy object.
type Observation struct {
	Lease Lease
	// Live is true if the Lease has not expired.
	Live bool
	// Renewed is true if the proxy has renewed its Lease since this manager started watching the
	// Lease.
	Renewed bool
	// Reports are the proxy's ProxyReports by namespace.
	Reports map[string]*v1alpha1.ProxyReport
	// ReportsCurrent is true if the ProxyReports in Reports are no older than the Proxy's status.
	ReportsCurrent bool
}

// NewProxy combines a Proxy object with its Lease and its ProxyReports. The result is the view from which the
// manager decides whether the proxy has applied a change or released an address. The objects arrive through
// separate watches and may come from different runs of the proxy, so parts that do not match the Proxy's
// status confirm nothing.
func NewProxy(p *v1alpha1.Proxy, o Observation) *Proxy {
	v := &Proxy{
		Name: p.Name, Pool: p.Spec.Pool, InstanceID: p.Status.InstanceID,
		Live: o.Live, Renewed: o.Renewed, ReportsCurrent: o.ReportsCurrent,
		OutOfService:          p.Spec.Fenced != nil || p.Status.Phase == v1alpha1.ProxyDecommissioned,
		Fenced:                p.Spec.Fenced != nil && p.Status.Phase != v1alpha1.ProxyDecommissioned,
		Reported:              p.Status.InstanceID != "" && p.Status.Phase == v1alpha1.ProxyServing,
		UnconfirmedNamespaces: p.Status.UnconfirmedNamespaces,
		Epoch:                 p.Status.Epoch, ResyncedEpoch: p.Status.ResyncedEpoch, HasHostObject: p.Spec.MachineRef != nil || p.Annotations[v1alpha1.AnnotationNode] != "",
		Applied: ParseVector(p.Status.AppliedResourceVersions),
		Reports: map[string]*v1alpha1.ProxyReport{},
	}
	v.Addresses = parseAddresses(p.Spec.Addresses)
	v.OnHubNode = p.Name != "" && p.Annotations[v1alpha1.AnnotationNode] == p.Name
	v.NodeExcluded = p.IsNodeExcluded()
	v.Draining = p.Spec.Draining
	v.Tunnel = p.Status.Tunnel
	v.DrainingAddresses = p.Status.DrainingAddresses
	v.Fitness = fitnessOf(p)
	v.Impaired = verdict.FromStatus(p.Status.ImpairedAddresses)
	v.ExternalTraffic = p.ExternalTraffic()
	if a := p.Status.Announcement; a != nil {
		v.Announces = true
		v.Yielded = parseAddresses(a.YieldedAddresses)
		v.Gateways = parseAddresses(a.Gateways)
		v.Foreign = sets.New(parseAddresses(a.ForeignAddresses)...)
		v.Unique = sets.New(parseAddresses(a.UniqueAddresses)...)
		for _, l := range a.Links {
			if address, err := netip.ParsePrefix(l.Address); err == nil {
				v.Links = append(v.Links, address)
			}
		}
		for _, s := range a.Subnets {
			if prefix, err := netip.ParsePrefix(s.Address); err == nil {
				v.Subnets = append(v.Subnets, Subnet{prefix.Masked(), s.Fallback, s.Announcers})
			}
		}
	}
	if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionHubChanged); c != nil && c.Status == metav1.ConditionTrue {
		v.HubChanged = c.Reason
	}
	if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReady); c != nil && c.Status == metav1.ConditionFalse {
		v.NotReady = c.Reason
		v.Loading = c.Reason == string(v1alpha1.ProxyStarting)
	}
	switch l := o.Lease; l.instanceID {
	case "":
	case p.Status.InstanceID:
		// Ignore a Lease renewal until the watch has also delivered the Proxy status that the proxy
		// wrote before renewing.
		v.Renewed = v.Renewed && l.sequence <= p.Status.Sequence
		// Use the resource versions that the Lease lists as applied only if the Lease and the Proxy
		// status have the same sequence number. Otherwise the versions could be newer than the
		// ProxyReports received so far, or date from before a hub restore. A Lease without a sequence
		// number is accepted unless the proxy reports a restored or replaced hub.
		if p.Status.Sequence == l.sequence || l.sequence == 0 && v.HubChanged == "" {
			v.Applied = v.Applied.Max(l.applied)
		}
	default:
		// Two different proxy processes wrote the Lease and the Proxy status, so either object may be
		// stale.
		v.Restarting, v.Reported, v.Renewed = v.Reported, false, false
	}
	for namespace, r := range o.Reports {
		switch {
		case r.InstanceID == p.Status.InstanceID:
			v.Reports[namespace] = r
		case v.Reported:
			// A different process with this proxy's name wrote the ProxyReport, so it does not show what
			// the current process serves in the namespace.
			v.UnconfirmedNamespaces = append(slices.Clip(v.UnconfirmedNamespaces), namespace)
		}
	}
	return v
}

// fitnessOf uses the Ready condition if the proxy's version reports no fitness, or one that this version lacks.
func fitnessOf(p *v1alpha1.Proxy) v1alpha1.ProxyFitness {
	switch p.Status.Fitness {
	case v1alpha1.ProxyFit, v1alpha1.ProxyFailing, v1alpha1.ProxyStopping:
		return p.Status.Fitness
	}
	if p.Status.Phase == v1alpha1.ProxyServing && meta.IsStatusConditionFalse(p.Status.Conditions, v1alpha1.ConditionReady) {
		return v1alpha1.ProxyFailing
	}
	return ""
}

// parseAddresses skips invalid and unspecified addresses.
func parseAddresses(texts []string) (addresses []netip.Addr) {
	for _, text := range texts {
		if a, err := netip.ParseAddr(text); err == nil && !a.IsUnspecified() {
			addresses = append(addresses, a.Unmap())
		}
	}
	return addresses
}
