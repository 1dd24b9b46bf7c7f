package targetgroup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// isGenerated reports whether g was generated from Machines or Nodes.
func isGenerated(g *v1alpha1.TargetGroup) bool {
	return targetstate.KindOf(g.Labels[v1alpha1.LabelGeneratedFrom]) != ""
}

// targetVersion records the TargetGroup resource version at which a target last changed.
type targetVersion struct {
	content string
	version proxystate.Version
	// generation is the TargetGroup generation in which the target was last seen.
	generation int64
}

// updateTargetVersions returns the resource version at which each target of g last changed, by UID,
// and forgets removed targets. Tracking each target separately keeps the proxies' reports about it
// valid when other targets change.
func (r *Reconciler) updateTargetVersions(g *v1alpha1.TargetGroup) map[string]proxystate.Version {
	version := r.Versions.Of(g)
	out := map[string]proxystate.Version{}
	r.mu.Lock()
	defer r.mu.Unlock()
	next := map[string]targetVersion{}
	for i := range g.Spec.Targets {
		t := &g.Spec.Targets[i]
		content := fmt.Sprint(g.IsDraining(i), t.Addresses)
		p, ok := r.targetVersions[g.UID][t.UID]
		if !ok || p.content != content || p.version > version || g.Generation > p.generation+1 {
			p.version = version // The target changed, or a change may have been missed.
		}
		p.content, p.generation = content, g.Generation
		next[t.UID], out[t.UID] = p, p.version
	}
	if r.targetVersions == nil {
		r.targetVersions = map[types.UID]map[string]targetVersion{}
	}
	r.targetVersions[g.UID] = next
	return out
}

// generatedTargetState returns the status of a Machine or Node target that is not draining. Once
// any live proxy has added the target and finds it healthy, the state is "", which means active.
func generatedTargetState(f statusInputs, t *v1alpha1.Target, address string) (state, message string) {
	observation := targetstate.Observe(targetstate.TargetQuery{Removal: proxystate.Removal{
		Namespace: f.group.Namespace, GroupUID: string(f.group.UID), TargetUID: t.UID, Address: address, Version: f.targetVersions[t.UID],
	}}, f.proxies)
	switch {
	case observation.Healthy > 0:
		return "", ""
	case observation.Unhealthy > 0:
		return unhealthy, diagnostic.Message(fmt.Sprintf("The health check fails on %d of %d live proxies: %s.", observation.Unhealthy, observation.Live, strings.TrimSuffix(observation.UnhealthyReason, ".")))
	case observation.Live == 0:
		return adding, "No running proxy has reported the target's health yet."
	}
	return adding, "The target has not been health checked by any running proxy yet."
}

// delegatedTo returns the name of the LoadBalancer whose Machines or Nodes g lists, if a backend other than
// Fairlead's proxies serves that LoadBalancer. Otherwise it returns "". The proxies' reports then say nothing
// about the targets, so the status of g refers to that LoadBalancer for the progress of a drain.
func (r *Reconciler) delegatedTo(ctx context.Context, g *v1alpha1.TargetGroup) (string, error) {
	if !isGenerated(g) {
		return "", nil
	}
	l, class := &clusterv1.LoadBalancer{}, &v1alpha1.LoadBalancerClass{}
	err := r.Client.Get(ctx, types.NamespacedName{Namespace: g.Namespace, Name: g.Labels[v1alpha1.LabelLoadBalancerName]}, l)
	if err == nil && translate.BackendOf(l, nil).Delegated {
		return l.Name, nil
	}
	if err == nil {
		err = r.Client.Get(ctx, types.NamespacedName{Name: l.Spec.ClassName}, class)
	}
	switch {
	case client.IgnoreNotFound(err) != nil:
		return "", fmt.Errorf("reading the LoadBalancer and class of TargetGroup %s/%s: %w", g.Namespace, g.Name, err)
	case err != nil, translate.BackendOfClass(class).Type == translate.BackendProxy:
		return "", nil
	}
	return l.Name, nil
}

// delegatedTargetState returns the state of target i when the backend does not use proxies.
func delegatedTargetState(f statusInputs, i int) (state, message string) {
	t := &f.group.Spec.Targets[i]
	switch {
	case f.group.IsDraining(i):
		return draining, fmt.Sprintf("See the status of LoadBalancer %s for the progress of the drain.", f.delegatedTo)
	case t.Ready != nil && !*t.Ready:
		if f.group.Labels[v1alpha1.LabelGeneratedFrom] == string(targetstate.Nodes) {
			return unhealthy, "The Node is not ready."
		}
		return unhealthy, "The Machine is not ready."
	}
	return "", ""
}

// trackWaiting records whether g has Machine or Node targets that are being added or drained. Such
// a TargetGroup is reconciled whenever the state of any proxy changes.
func (r *Reconciler) trackWaiting(g *v1alpha1.TargetGroup, s *v1alpha1.TargetGroupStatus) {
	key := types.NamespacedName{Namespace: g.Namespace, Name: g.Name}
	waits := isGenerated(g) && slices.ContainsFunc(s.Targets, func(m v1alpha1.TargetStatus) bool { return m.State == adding || m.State == draining })
	r.mu.Lock()
	defer r.mu.Unlock()
	if !waits {
		delete(r.waiting, key)
		return
	}
	if r.waiting == nil {
		r.waiting = map[types.NamespacedName]struct{}{}
	}
	r.waiting[key] = struct{}{}
}
