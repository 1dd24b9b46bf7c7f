package service

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/retention"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	v1 "k8s.io/api/core/v1"
)

const (
	// maxTargets is the maximum number of targets in a TargetGroup.
	maxTargets = 100
	// uidSize is the number of hash bytes in a target's UID.
	uidSize = 16
)

// BackendLabels returns the labels of the TargetGroup that lists the addresses in
// s.Status.LoadBalancer.
func BackendLabels(s *v1.Service) map[string]string {
	return map[string]string{v1alpha1.LabelTargets: hubname.For(Key(s))}
}

// BackendTargets returns the targets for a Service that another load balancer, such as a cloud's, already
// serves, and in front of which Fairlead adds an address. They are up to maxTargets sorted addresses from
// status.loadBalancer. It skips Fairlead's own addresses, which would cause a forwarding loop. l may be nil.
func BackendTargets(s *v1.Service, l *clusterv1.LoadBalancer) []v1alpha1.Target {
	hubAddresses := map[string]bool{}
	for _, i := range serviceclaim.PublishedIngress(s, serviceclaim.InAnnotation) {
		hubAddresses[cmp.Or(i.IP, i.Hostname)] = true
	}
	if l != nil {
		for _, a := range l.Status.Addresses {
			hubAddresses[a.Value] = true
		}
	}
	var at []string
	for _, i := range s.Status.LoadBalancer.Ingress {
		text := strings.ToLower(strings.TrimSuffix(i.Hostname, "."))
		if a, err := netip.ParseAddr(i.IP); err == nil && a.Zone() == "" {
			text = a.Unmap().String()
		}
		if text != "" && !hubAddresses[text] {
			at = append(at, text)
		}
	}
	slices.Sort(at)
	at = slices.Compact(at)
	var out []v1alpha1.Target
	for _, text := range at[:min(len(at), maxTargets)] {
		uid := sha256.Sum256([]byte(string(s.UID) + " " + text))
		out = append(out, v1alpha1.Target{Name: text, UID: hex.EncodeToString(uid[:uidSize]), Addresses: []string{text}, State: v1alpha1.TargetServing})
	}
	return out
}

// BackendSpec returns a TargetGroup spec with a TCP health check on each target port.
func BackendSpec(targets []v1alpha1.Target) v1alpha1.TargetGroupSpec {
	return v1alpha1.TargetGroupSpec{HealthCheck: &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}, Targets: targets}
}

// RetentionInput is the input of RetainBackend.
type RetentionInput struct {
	// Have lists the targets that are currently stored in the hub. Backend lists the targets built
	// from the addresses in the Service's status.
	Have, Backend []v1alpha1.Target
	// RemovalObserved is true if a watch observed the removal of the Service's address.
	RemovalObserved bool
	// RetainUntil is when the agent stops forwarding to an address that disappeared from the Service,
	// in RFC 3339 format. An invalid value counts as unset.
	RetainUntil string
	Now         time.Time
}

// RetainBackend returns the targets for a Service whose traffic Fairlead forwards to another load
// balancer. If that load balancer's address is gone but no watch event showed its removal, the
// Service may only have lost its status in a restore from backup. The previous targets then stay
// until the returned time.
func RetainBackend(e RetentionInput) (targets []v1alpha1.Target, until time.Time) {
	if len(e.Backend) > 0 || len(e.Have) == 0 || e.RemovalObserved {
		return e.Backend, until
	}

	period := retention.Evaluate(e.RetainUntil, e.Now)
	if period.Expired {
		return nil, time.Time{}
	}
	return e.Have, period.Until
}

// BackendProblem returns the problem to report if the load balancer that Fairlead forwards to has
// no address, or nil. targets and until come from RetainBackend.
func BackendProblem(backend, targets []v1alpha1.Target, until time.Time) *servicespec.Problem {
	switch {
	case len(backend) > 0:
		return nil
	case len(targets) > 0:
		return &servicespec.Problem{Field: "status.loadBalancer", Reason: feedback.ReasonBackendMissing, External: true,
			Message: fmt.Sprintf("the address that this cluster's load balancer controller gave the Service is gone, for example after a restore from backup; Fairlead keeps forwarding to %s until %s or until a new address appears. Check this cluster's load balancer controller", targets[0].Name, until.UTC().Format(time.RFC3339))}
	}
	return &servicespec.Problem{Field: "status.loadBalancer", Reason: feedback.ReasonNoBackend, Fatal: true, External: true, Quiet: true,
		Message: "the Service has no address yet for Fairlead to forward traffic to; check this cluster's load balancer controller"}
}
