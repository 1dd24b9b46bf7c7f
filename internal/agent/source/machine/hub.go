package machine

import (
	"context"
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"
)

// Hub gives the controllers in a management cluster access to the state of the remote hub. It is
// safe for concurrent use.
type Hub interface {
	// VerifyStatus compares l with its copy in the hub. It returns why the status of l may be stale,
	// or "" if it is current.
	VerifyStatus(ctx context.Context, l *clusterv1.LoadBalancer) string
	// PauseReason returns the reason why writes to the management cluster are paused, or "" if they are
	// not.
	PauseReason() string
	// ObserveTargets returns the hub's view of the targets of a group, such as whether they are drained.
	ObserveTargets(ctx context.Context, group *v1alpha1.TargetGroup, changedIn ChangeGeneration) (TargetObserver, error)
}

// ChangeGeneration returns the generation of a TargetGroup in which a target last changed.
type ChangeGeneration = func(*v1alpha1.Target) int64

// TargetObserver returns the hub's view of the target with an index in a TargetGroup's spec.targets.
type TargetObserver = func(index int) targetstate.TargetObservation

// SetupFunc adds the Machine and Cluster controllers to mgr. Calling wake makes those controllers
// reconcile a LoadBalancer.
type SetupFunc func(mgr manager.Manager, hub Hub) (wake func(types.NamespacedName), err error)

// hubReadTimeout is the timeout for a read from a cache that has not synced yet.
const hubReadTimeout = 2 * time.Second

// unverifiedReason returns why the hub cannot be trusted to confirm that a Machine is drained, or
// "" if it can. hubLB is the hub's copy of l, or nil if there is none.
func (r *adapter) unverifiedReason(l, hubLB *clusterv1.LoadBalancer) string {
	if !IsReconciled(hubLB) {
		return "the manager in the hub has not reconciled the LoadBalancer yet"
	}
	if yes, _ := r.proxied(hubLB.Spec.ClassName); !yes {
		return fmt.Sprintf("LoadBalancerClass %q is unknown or does not use Fairlead proxies, so the agent cannot confirm that Machines are drained", hubLB.Spec.ClassName)
	}
	if recorded := l.Annotations[clusterv1.HubUIDAnnotation]; r.HubUID != "" && recorded != r.HubUID {
		return "the hub was replaced, and the new hub's proxies do not serve this LoadBalancer yet"
	}
	return ""
}

// VerifyStatus implements Hub. It returns why the address in the status of l may be stale, or "". The caller
// checks this before it makes the address a Cluster's permanent control plane endpoint. It bypasses the cache,
// which is stale if the hub is unreachable or was replaced.
func (r *adapter) VerifyStatus(ctx context.Context, l *clusterv1.LoadBalancer) string {
	// This message goes into a condition. It omits the error text, which can vary, because each
	// change to the condition triggers another reconcile.
	const unreachable = "the hub is unreachable and the agent is retrying; see the LoadBalancer's Mirrored condition for the cause"
	if !r.breaker.allow() {
		return unreachable
	}
	readCtx, cancel := context.WithTimeout(ctx, apiretry.RequestTimeout)
	defer cancel()
	hubLB, err := r.loadBalancer(readCtx, Key(l), r.HubLive)
	r.breaker.record(readCtx.Err())
	if err != nil {
		return unreachable
	}
	return UnverifiedReason(l, hubLB, r.HubUID)
}

// ObserveTargets implements Hub. It returns a function that reports the health or drain progress of each target
// of a TargetGroup, according to the group's copy in the hub. The Machine controllers of a management cluster block
// a Machine's deletion until it reports the target as drained.
func (r *adapter) ObserveTargets(ctx context.Context, group *v1alpha1.TargetGroup, changedIn ChangeGeneration) (TargetObserver, error) {
	lbKey, groupNumber, ok := ParseLocalGroup(group)
	if !ok {
		return nil, fmt.Errorf("TargetGroup %s/%s was not generated from Machines", group.Namespace, group.Name)
	}
	localLB := &clusterv1.LoadBalancer{}
	if err := r.Tenant.Get(ctx, lbKey, localLB); client.IgnoreNotFound(err) != nil {
		return nil, fmt.Errorf("reading LoadBalancer %s: %w", lbKey, err)
	}

	// A read blocks until the hub's cache has synced. Give up early, so that the caller can do its other work.
	readCtx, cancel := context.WithTimeout(ctx, hubReadTimeout)
	defer cancel()
	hubLB, hubGroup, err := r.hubCopies(readCtx, lbKey, groupNumber)
	timedOut := readCtx.Err() != nil && ctx.Err() == nil
	if err != nil && timedOut {
		return waitForHub, nil
	}
	if err != nil {
		return nil, err
	}

	unverified := r.unverifiedReason(localLB, hubLB)
	return func(index int) targetstate.TargetObservation {
		generation := changedIn(&group.Spec.Targets[index])
		return Observe(group, index, hubGroup, generation, unverified)
	}, nil
}

// waitForHub is the TargetObserver while the hub's cache has not synced.
func waitForHub(int) targetstate.TargetObservation {
	return targetstate.TargetObservation{Observer: ObserverName, WaitReason: "the agent has not been able to read from the hub yet"}
}

// hubCopies returns the hub's copies of a LoadBalancer and of one of its TargetGroups. Either may
// be nil.
func (r *adapter) hubCopies(ctx context.Context, lbKey syncer.Key, groupNumber int) (*clusterv1.LoadBalancer, *v1alpha1.TargetGroup, error) {
	hubLB, err := r.loadBalancer(ctx, lbKey, r.Hub)
	if err != nil {
		return nil, nil, err
	}

	groupName := hubname.MirrorGroup(hubname.Mirror(lbKey), groupNumber)
	hubGroup, err := syncer.Get[*v1alpha1.TargetGroup](ctx, r.Hub, r.HubKey(groupName))
	if hubGroup != nil && !owns(lbKey, hubGroup) {
		hubGroup = nil
	}
	return hubLB, hubGroup, err
}

func (r *adapter) loadBalancer(ctx context.Context, key syncer.Key, from client.Reader) (*clusterv1.LoadBalancer, error) {
	return syncer.Get[*clusterv1.LoadBalancer](ctx, from, r.HubKey(hubname.Mirror(key)))
}
