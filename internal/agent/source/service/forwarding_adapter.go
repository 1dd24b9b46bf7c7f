package service

import (
	"cmp"
	"context"
	"errors"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// planForwarding decides between NAT and direct forwarding for s in the named class, which may be "". It gathers the
// input for chooseForwarding, and supervises the probe that tests direct forwarding. If a setting rules out direct
// forwarding, obstacle explains that to the user. l is the existing LoadBalancer, or nil.
func (r *adapter) planForwarding(
	ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer, className string,
) (f forwarding, obstacle string, err error) {
	key := Key(s)
	in := forwardingInput{published: publicationOf(s, r.filter.PublishMode(s)), takenOver: r.filter.TakesOver(s)}
	if last, _ := syncer.Pending(r.writer, hubname.For(key), l); last != nil && recordedForwarding(last) != recordedForwarding(l) {
		l = last
	}
	in.recorded, in.probeResult = recordedForwarding(l), probeResultOf(l)
	in.publishedFor = elapsedWhile(&r.publishedDirect, key, in.published == publishedForDirect)

	class := r.Defaults.LoadBalancerClass(cmp.Or(className, deref(l).Spec.ClassName, r.Defaults.Class()))
	if class == nil {
		f, err = r.forwardingWithoutClass(s, l, in)
		return f, "", err
	}
	in.forced = forcesDirect(class)
	in.request, obstacle = directRequest(r.filter, s, class, needsNodePorts(s, r.Defaults.Tenant(), in))
	if in.request != "" && r.Tunneled() {
		in.request, obstacle = requestImpossible, obstacleTunnel
	}
	_, observed := r.becameLocal.Load(key)
	in.edited = observed || podtargets.IsLocal(s) && in.recorded.request == "" && hasClusterPolicy(l)

	f = chooseForwarding(in)
	if observed && (f.state != stateProbing || in.recorded.state == stateProbing) {
		r.becameLocal.Delete(key)
	}

	if r.DirectProbe != nil {
		f = r.superviseProbe(ctx, key, in, f)
	}
	return keepEBPFCause(f, in.recorded, obstacle), obstacle, nil
}

// hasClusterPolicy reports whether l was built for externalTrafficPolicy Cluster. That shows only with
// Node targets. l may be nil.
func hasClusterPolicy(l *clusterv1.LoadBalancer) bool {
	return l != nil && targettype.PodSet(&l.Spec) == "" && l.Spec.HealthCheck == nil
}

// forwardingWithoutClass chooses between NAT and direct forwarding while the Service's LoadBalancerClass is
// missing or has not been read yet. A switch resets connections, so the Service keeps its mode, unless its own
// settings now rule out direct forwarding.
func (r *adapter) forwardingWithoutClass(s *v1.Service, l *clusterv1.LoadBalancer, in forwardingInput) (forwarding, error) {
	wantsDirect := podtargets.IsLocal(s) && !r.filter.Fronts(s)
	switch {
	case (servicespec.SelectsNAT(s) || kubeProxyOptOut(s) != "") && (in.recorded.state != stateNAT || in.published == publishedForDirect):
		return forwarding{state: stateNAT, request: requestImpossible}, nil
	case l != nil:
		return in.recorded, nil
	case !r.Defaults.Synced() && (wantsDirect || in.published == publishedForDirect):
		return forwarding{}, errors.New("waiting to read the load balancer classes from the hub")
	case in.published == publishedForDirect:
		return forwarding{state: stateDirect}, nil
	case wantsDirect && in.published == unpublished:
		return forwarding{state: stateNAT, request: requestImpossible}, nil // The class will start a probe.
	}
	return forwarding{state: stateNAT}, nil
}

// elapsedWhile returns for how long a condition has been true.
func elapsedWhile(timers *syncer.Timers, key syncer.Key, condition bool) time.Duration {
	if !condition {
		timers.Stop(key)
		return 0
	}
	return timers.Start(key)
}

// checkForwarding holds back a true Programmed condition while direct forwarding is being tested or switched on, and
// until kube-proxy has had time to accept the address. Clients could otherwise connect too early. It returns the
// outcome to report instead of v, and when to check again.
func (r *adapter) checkForwarding(s *v1.Service, state forwardingState, v Outcome) (Outcome, time.Duration) {
	var wait time.Duration
	switch state {
	case stateProbing, stateSwitching:
		wait = time.Second // Their delays cause no event.
	case stateDirect:
		if serviceclaim.ShownCondition(s).Status != metav1.ConditionTrue && v.Status == metav1.ConditionTrue && !r.filter.TakesOver(s) {
			published := publicationOf(s, r.filter.PublishMode(s)) == publishedForDirect
			wait = max(readyDelay-elapsedWhile(&r.publishedDirect, Key(s), published), 0)
		}
	}

	if wait > 0 && v.Status == metav1.ConditionTrue {
		v = Outcome{}
	}
	if state == stateProbing && v == (Outcome{}) && r.pending.Start(Key(s)) >= syncer.ReportDelay {
		v = r.probeSetupOutcome(Key(s))
	}
	return v, wait
}

// beforeModeChange returns l as it will be once spec.forwarding is written, with outdated conditions.
// Reporting the current ones would publish the ipMode that is about to end. l may be nil.
func beforeModeChange(l *clusterv1.LoadBalancer, state forwardingState) *clusterv1.LoadBalancer {
	if l == nil || recordedForwarding(l).state.spec() == state.spec() {
		return l
	}
	next := *l
	next.Generation++
	return &next
}
