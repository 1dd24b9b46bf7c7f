package proxyplacement

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/model/placement"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// drainTimeout limits how long open connections keep a surplus proxy. A new leader restarts it.
const drainTimeout = time.Hour

// reconciler must run with one worker.
type reconciler struct {
	client client.Client
	logger *slog.Logger
	events kube.Recorder[client.Object]
	limit  int
	// deadlines holds the end of each drain that waits for connections.
	deadlines map[string]time.Time
}

// Reconcile limits the number of hub Nodes on which the DaemonSet runs proxies, so that a large hub does not
// need one on every Node. It labels Nodes as active, draining or standby, and the DaemonSet's affinity
// excludes those on standby. It removes the labels when the DaemonSet is deleted.
func (r *reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	hub, err := readObjects(ctx, r.client)
	if err != nil {
		return reconcile.Result{}, err
	}

	set := &appsv1.DaemonSet{}
	err = r.client.Get(ctx, req.NamespacedName, set)
	if apierrors.IsNotFound(err) || set.DeletionTimestamp != nil {
		return reconcile.Result{}, r.removeLabels(ctx, hub)
	}
	if err != nil {
		return reconcile.Result{}, fmt.Errorf("reading DaemonSet %s: %w", req.Name, err)
	}

	hub.omitOtherPools(proxyPoolOf(set))
	in := hub.input(set, r.limit)
	r.expireDrains(in.Nodes, time.Now())
	r.warnIfLimitIsIgnored(set, in)

	var errs []error
	for _, change := range placement.Plan(in) {
		errs = append(errs, r.apply(ctx, hub.nodes[change.Node], change))
	}
	errs = append(errs, r.deleteDecommissioned(ctx, hub))

	result := reconcile.Result{}
	if len(r.deadlines) > 0 {
		result.RequeueAfter = time.Minute
	}
	return result, errors.Join(errs...)
}

// expireDrains marks the proxies in nodes as drained once drainTimeout has passed since they handed over their
// traffic, so that long-lived connections cannot keep a surplus proxy forever. A stray packet takes a proxy
// out of the phase HandedOver for a moment, but does not restart the wait.
func (r *reconciler) expireDrains(nodes []placement.Node, now time.Time) {
	deadlines := map[string]time.Time{}
	for i, node := range nodes {
		deadline, known := r.deadlines[node.Name]
		handedOver := node.Proxy.Phase == placement.HandedOver
		if node.State != placement.Draining || !known && !handedOver {
			continue
		}

		if !known {
			deadline = now.Add(drainTimeout)
		}
		deadlines[node.Name] = deadline
		if handedOver && now.After(deadline) {
			nodes[i].Proxy.Phase = placement.Drained
		}
	}
	r.deadlines = deadlines
}

// warnIfLimitIsIgnored records an event on the DaemonSet if more proxies run than the limit allows, because
// the network setup does not let the manager remove any safely.
func (r *reconciler) warnIfLimitIsIgnored(set *appsv1.DaemonSet, in placement.Input) {
	running := 0
	for _, node := range in.Nodes {
		if node.State != placement.Standby {
			running++
		}
	}

	var cause string
	switch {
	case in.KeepProxies && in.Limit > 0 && running > in.Limit:
		cause = "their pool uses proxyHosts, announce: None, or BGP without the relay"
	case placement.KeepsSurplusForBGP(in):
		cause = "they do not all have established BGP sessions with the same routers, or share no subnet (see status.announcement of each Proxy)"
	default:
		return
	}
	r.events.Event(set, corev1.EventTypeWarning, "ProxyLimitExceeded",
		"The manager removes no proxies, because "+cause+". Select fewer nodes with the Helm value proxy.nodeSelector, or raise proxy.maxNodes.")
}

func (r *reconciler) apply(ctx context.Context, node *corev1.Node, change placement.Change) error {
	if err := r.setState(ctx, node, change.State); err != nil {
		return err
	}
	r.logger.Info("changed the proxy label of a Node", "node", node.Name, "value", change.State, "reason", change.Message)
	r.events.Event(node, corev1.EventTypeNormal, eventReason(change.State), change.Message)
	return nil
}

// eventReason returns the reason of the event that a Node gets when the manager changes whether it runs a
// proxy.
func eventReason(state placement.State) string {
	switch state {
	case placement.Draining:
		return "ProxyDraining"
	case placement.Standby:
		return "ProxyStandby"
	default:
		return "ProxyActive"
	}
}

// setState writes the placement label of a Node. An active Node has no label. The label says whether the
// Node's proxy is draining or on standby, which is how the manager limits the number of Nodes that run a
// proxy.
func (r *reconciler) setState(ctx context.Context, node *corev1.Node, state placement.State) error {
	patch := client.MergeFromWithOptions(node.DeepCopy(), client.MergeFromWithOptimisticLock{})
	if state == placement.Active {
		delete(node.Labels, placement.Label)
	} else {
		metav1.SetMetaDataLabel(&node.ObjectMeta, placement.Label, string(state))
	}

	if err := r.client.Patch(ctx, node, patch, client.FieldOwner(kube.FieldManager)); client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("labeling Node %s: %w", node.Name, err)
	}
	return nil
}

// removeLabels removes the placement label from all Nodes after the DaemonSet has been deleted.
func (r *reconciler) removeLabels(ctx context.Context, hub *objects) error {
	var errs []error
	for _, node := range hub.nodes {
		if placement.StateOf(node) != placement.Active {
			errs = append(errs, r.setState(ctx, node, placement.Active))
		}
	}
	return errors.Join(errs...)
}

// deleteDecommissioned deletes the Proxies that Nodes on standby leave behind. A Node is on standby if it
// runs no proxy because of --max-proxy-nodes. A Proxy that is fenced or limited to certain addresses stays,
// so that this still applies if the proxy returns.
func (r *reconciler) deleteDecommissioned(ctx context.Context, hub *objects) error {
	for i := range hub.proxies.Items {
		proxy := &hub.proxies.Items[i]
		node := hub.nodes[proxy.Name]
		onStandby := node != nil && placement.StateOf(node) == placement.Standby
		if !onStandby || proxy.Status.Phase != v1alpha1.ProxyDecommissioned || isRestricted(proxy) {
			continue
		}

		unchanged := client.Preconditions{ResourceVersion: &proxy.ResourceVersion}
		if err := r.client.Delete(ctx, proxy, unchanged); client.IgnoreNotFound(err) != nil {
			return fmt.Errorf("deleting the decommissioned Proxy %s: %w", proxy.Name, err)
		}
	}
	return nil
}

// isRestricted reports whether a Proxy has restrictions that must still apply if the proxy returns.
func isRestricted(proxy *v1alpha1.Proxy) bool {
	return proxy.Spec.Fenced != nil || metav1.HasAnnotation(proxy.ObjectMeta, "fairlead.dev/allowed-addresses")
}
