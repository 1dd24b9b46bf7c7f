package app

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/model/placement"
	proxycore "fairlead.dev/fairlead/internal/proxy"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/wake"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// nodePollInterval must be well below the 40 s after which Kubernetes deletes the Pods of a deleted
	// Node, which revokes their tokens.
	nodePollInterval = 15 * time.Second
	// removalCheckTimeout is how long a terminating proxy keeps serving while the hub cannot tell it
	// whether it will be replaced. It outlasts an outage of one minute.
	removalCheckTimeout = 80 * time.Second
	// removalDrainTimeout is how long the connections of a removed proxy may drain.
	removalDrainTimeout = 30 * time.Second
	// departureTimeout limits the time from SIGTERM to the end of a drain that waits for external load balancers.
	departureTimeout = 130 * time.Second
	// stopCheckTimeout limits how long the hub can delay a restart that may need no drain.
	stopCheckTimeout = 3 * time.Second
	// removalTimeout ends the retries of the final status update. The rest of the DaemonSet's
	// terminationGracePeriodSeconds is for the last requests and the cleanup of the host.
	removalTimeout = 140 * time.Second
)

var errTunnelsConnecting = errors.New("the tunnels have not connected yet")

// proxyPod is a proxy that a DaemonSet runs on a node of the hub.
type proxyPod struct {
	ProxyOptions
	hub client.Client
	// watcher has no request timeout.
	watcher client.WithWatch
	// awaitsTunnels keeps the drain of the previous process from ending.
	awaitsTunnels atomic.Bool
}

// runProxyPod runs a proxy, and decommissions it when its Pod is deleted for good. A Pod that is
// only being replaced leaves its rules in place. While its Node is cordoned, the proxy is drained.
func runProxyPod(ctx context.Context, o ProxyOptions) error {
	cfg, err := kubeclient.LoadConfig(o.Kubeconfig, o.Context, "proxy")
	if err != nil {
		return err
	}
	scheme, err := kubeclient.Scheme()
	if err != nil {
		return err
	}
	p := &proxyPod{ProxyOptions: o}
	p.awaitsTunnels.Store(true)
	o.Tunnel.settled = func() { p.awaitsTunnels.Store(false) }
	if p.watcher, err = client.NewWithWatch(cfg, client.Options{Scheme: scheme}); err != nil {
		return err
	}
	cfg.Timeout = apiretry.RequestTimeout
	if p.hub, err = client.New(cfg, client.Options{Scheme: scheme}); err != nil {
		return err
	}
	// The kubelet can restart a decommissioned proxy before it learns that its Node was deleted.
	if _, err := checkpoint.Read(checkpoint.OS{}, o.StateDir, o.Name); err != nil {
		if _, err := p.node(ctx); apierrors.IsNotFound(err) || apierrors.IsUnauthorized(err) {
			return fmt.Errorf("not starting, because this Pod or its Node was deleted: %w", err)
		}
	}
	background := context.WithoutCancel(ctx)
	running, stop := context.WithCancelCause(background)
	defer stop(nil)
	var removed atomic.Bool
	deadline := make(chan time.Time, 1)
	go func() {
		nodeDeleted := p.waitForNodeDeletion(ctx)
		deadline <- time.Now().Add(removalTimeout)
		departing, cancel := context.WithTimeout(running, departureTimeout)
		defer cancel()

		if !nodeDeleted && !p.isRemoved(running) {
			if p.mustDrainToStop(departing) {
				p.Logger.Info("draining before stopping")
				p.drain(departing, drainForStop)
			}
			stop(nil)
			return
		}
		removed.Store(true)
		p.Logger.Info("this node no longer runs a proxy; draining and decommissioning it", "timeout", removalDrainTimeout.String())
		p.drain(departing, drainForRemoval)
		stop(proxycore.ErrRemoved)
	}()
	if err := runProxy(running, o, removed.Load); !errors.Is(context.Cause(running), proxycore.ErrRemoved) {
		return err
	}

	err = DecommissionProxy(background, DecommissionOptions{
		Kubeconfig: o.Kubeconfig, Context: o.Context, Name: o.Name, StateDir: o.StateDir, RuntimeDir: o.HTTP.RuntimeDir,
		Dataplane: o.Dataplane, Force: true, RetryUntil: <-deadline, Logger: o.Logger,
	})
	<-ctx.Done() // The kubelet would restart the container.
	return err
}

func (p *proxyPod) node(ctx context.Context) (*corev1.Node, error) {
	node := &corev1.Node{}
	return node, p.hub.Get(ctx, client.ObjectKey{Name: p.Name}, node)
}

func (p *proxyPod) daemonSet(ctx context.Context) (*appsv1.DaemonSet, error) {
	set := &appsv1.DaemonSet{}
	return set, p.hub.Get(ctx, client.ObjectKey{Namespace: v1alpha1.ProxyPodNamespace, Name: p.DaemonSet}, set)
}

// watchNode signals each change of the Node until ctx is done.
func (p *proxyPod) watchNode(ctx context.Context, changed chan struct{}) {
	for ctx.Err() == nil {
		w, err := p.watcher.Watch(ctx, &corev1.NodeList{}, client.MatchingFields{"metadata.name": p.Name})
		if err != nil {
			p.Logger.Debug("failed to watch the Node", "err", err)
			backoff.Sleep(ctx, nodePollInterval)
			continue
		}
		for range w.ResultChan() {
			wake.Signal(changed)
		}
		w.Stop()
		backoff.Sleep(ctx, time.Second)
	}
}

// updateProxy records on the Proxy object which Node it runs on, and starts or ends the drain that the proxy
// requests for itself. It does not end a drain while the tunnels are still connecting, because traffic would return
// too early. node may be nil.
func (p *proxyPod) updateProxy(ctx context.Context, node *corev1.Node, cause drainCause) error {
	return retry.RetryOnConflict(retry.DefaultRetry, func() error {
		proxy := &v1alpha1.Proxy{}
		if err := p.hub.Get(ctx, client.ObjectKey{Name: p.Name}, proxy); err != nil {
			return err
		}

		if cause == noDrain && proxy.Spec.Draining && proxy.Status.Tunnel != nil && p.awaitsTunnels.Load() {
			return errTunnelsConnecting
		}

		old := proxy.DeepCopy()
		metav1.SetMetaDataAnnotation(&proxy.ObjectMeta, v1alpha1.AnnotationNode, p.Name)
		if node != nil {
			recordExclusion(proxy, node)
		}
		setDrainCause(proxy, cause)
		if equality.Semantic.DeepEqual(old, proxy) {
			return nil
		}
		return p.hub.Patch(ctx, proxy, client.MergeFromWithOptions(old, client.MergeFromWithOptimisticLock{}))
	})
}

// followNode drains the proxy while its Node is cordoned, or while the manager's placement label says that the Node
// no longer needs a proxy. The label counts only if the DaemonSet uses it.
func (p *proxyPod) followNode(ctx context.Context, node *corev1.Node) error {
	state := placement.StateOf(node)
	if state != placement.Active {
		set, err := p.daemonSet(ctx)
		if err != nil {
			return err
		}
		if !placement.UsesLabel(set) {
			state = placement.Active
		}
	}

	if state == placement.Standby {
		return nil // A drain that starts now would make an outdated label look valid to mayEnterStandby.
	}
	return p.updateProxy(ctx, node, drainCauseOf(node, state))
}

// waitForNodeDeletion runs for the life of a proxy's Pod. It drains the proxy while its Node is cordoned or
// no longer needs one, and ends that drain afterward. It returns true when the Node is deleted, so that the
// proxy decommissions itself, and false when ctx is done.
func (p *proxyPod) waitForNodeDeletion(ctx context.Context) bool {
	changed := make(chan struct{}, 1)
	go p.watchNode(ctx, changed)

	for ctx.Err() == nil {
		node, err := p.node(ctx)
		if apierrors.IsNotFound(err) {
			return true
		}
		if err == nil {
			err = p.followNode(ctx, node)
		}

		interval := nodePollInterval
		if err != nil {
			p.Logger.Debug("failed to update the Proxy from its Node", "err", err)
			interval = time.Second
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-time.After(interval):
		}
	}
	return false
}

// isRemoved tells a terminating proxy whether it is leaving its Node for good and must clean up the host, or is only
// being restarted. It retries during a hub outage. In doubt it returns false, which leaves the forwarding rules in
// place.
func (p *proxyPod) isRemoved(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, removalCheckTimeout)
	defer cancel()

	removed, err := p.checkRemoved(ctx)
	if apiretry.IsTemporary(err) {
		// Retry all errors from now on. A restarted API server denies requests until it has loaded its roles.
		for err != nil && !isHubStopped(err) && backoff.Sleep(ctx, time.Second) {
			removed, err = p.checkRemoved(ctx)
		}
	}
	if err != nil {
		p.Logger.Warn("failed to check whether this Pod will be replaced; if not, run fairlead proxy cleanup on its node", "err", err)
		return false
	}
	return removed
}

// isHubStopped reports whether a connection was refused or had no route. A stopped API server deletes no
// Pods, so the likely cause of the termination is a shutdown of the host, which must not wait for the hub.
func isHubStopped(err error) bool {
	var network *net.OpError
	return errors.As(err, &network) && network.Op == "dial" && !network.Timeout()
}

// checkRemoved makes one attempt for isRemoved. The proxy is gone for good if its Node, DaemonSet or namespace is
// deleted, or if the DaemonSet will not run another Pod on this Node.
func (p *proxyPod) checkRemoved(ctx context.Context) (bool, error) {
	node, err := p.node(ctx)
	if err != nil {
		return apierrors.IsNotFound(err), client.IgnoreNotFound(err)
	}
	set, err := p.daemonSet(ctx)
	if err != nil {
		return apierrors.IsNotFound(err), client.IgnoreNotFound(err)
	}

	switch placement.FitOf(set, node) {
	case placement.PodEvicted:
		if placement.IsEligible(set, node) { // Only the label evicts the Pod.
			return p.mayEnterStandby(ctx)
		}
		return true, nil
	case placement.PodNotReplaced:
		return p.isPodDeleted(ctx, set)
	}

	// Kubernetes deletes the Pods of a namespace before its DaemonSets.
	namespace := &corev1.Namespace{}
	err = p.hub.Get(ctx, client.ObjectKey{Name: set.Namespace}, namespace)
	return namespace.DeletionTimestamp != nil, err
}

// mayEnterStandby reports whether a proxy whose Pod is evicted only by the manager's placement label may
// decommission itself and discard its checkpoint. It must have been drained or serve nothing. A hub restore
// can bring back an outdated label, and the manager then needs that state to rebuild the allocations.
func (p *proxyPod) mayEnterStandby(ctx context.Context) (bool, error) {
	proxy := &v1alpha1.Proxy{}
	err := p.hub.Get(ctx, client.ObjectKey{Name: p.Name}, proxy)
	if apierrors.IsNotFound(err) {
		_, err := checkpoint.Read(checkpoint.OS{}, p.StateDir, p.Name)
		return err != nil, nil // A new proxy has no state yet.
	}
	return err == nil && isDispensable(proxy), err
}

// isPodDeleted distinguishes the deletion of this Pod from a restart of its container.
func (p *proxyPod) isPodDeleted(ctx context.Context, set *appsv1.DaemonSet) (bool, error) {
	pods := &corev1.PodList{}
	if err := p.hub.List(ctx, pods, client.InNamespace(set.Namespace), client.MatchingFields{"spec.nodeName": p.Name}); err != nil {
		return false, err
	}
	remains := func(pod corev1.Pod) bool { return metav1.IsControlledBy(&pod, set) && pod.DeletionTimestamp == nil }
	return !slices.ContainsFunc(pods.Items, remains), nil
}

// mustDrainToStop reports whether a proxy that is only restarting must drain first. Usually the kernel and Envoy
// keep forwarding without it. A drain is needed if userspace tunnels end with this process, or if external load
// balancers would keep sending connections to a host that cannot serve them. The next process ends the drain.
func (p *proxyPod) mustDrainToStop(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, stopCheckTimeout)
	defer cancel()

	proxy := &v1alpha1.Proxy{}
	if err := p.hub.Get(ctx, client.ObjectKey{Name: p.Name}, proxy); err != nil {
		return false
	}
	if p.Tunnel.isUserspace() && proxy.Status.Tunnel != nil {
		return true
	}
	if !awaitsDeregistration(proxy) {
		return false
	}
	if p.Dataplane == "builtin" || p.HTTP.Dataplane != "envoy" {
		return true // The sockets close with this process.
	}

	// In a graceful shutdown, the kubelet marks its Node as not ready.
	node, err := p.node(ctx)
	return err == nil && !placement.NewNode(node, placement.Proxy{}).Ready
}

// awaitsDeregistration reports whether a drain has to wait for external load balancers.
func awaitsDeregistration(proxy *v1alpha1.Proxy) bool {
	state := proxy.ExternalTraffic()
	return state != v1alpha1.ExternalNone && state != v1alpha1.ExternalRequired
}

// drain records the drain in the hub, and waits for the open connections to close. Without the hub, it
// waits for the whole timeout. The time in which external load balancers still send connections does not count.
func (p *proxyPod) drain(ctx context.Context, cause drainCause) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := time.AfterFunc(removalDrainTimeout, cancel)
	defer timeout.Stop()

	err := apiretry.Do(ctx, func() error { return p.updateProxy(ctx, nil, cause) })
	if err != nil {
		p.Logger.Warn("failed to record the drain in the hub", "err", err)
	}

	for backoff.Sleep(ctx, 250*time.Millisecond) {
		proxy := &v1alpha1.Proxy{}
		err := p.hub.Get(ctx, client.ObjectKey{Name: p.Name}, proxy)
		switch {
		case apierrors.IsNotFound(err):
			return
		case apierrors.IsUnauthorized(err):
			return // The Pod no longer exists, so the kubelet is about to kill this process.
		case err == nil && isDrainOver(proxy):
			return
		case err == nil && awaitsDeregistration(proxy):
			timeout.Reset(removalDrainTimeout)
		}
	}
}

// isDrainOver reports whether a draining proxy can stop before its timeout. External load balancers must no longer
// be deregistering it. Beyond that, either its connections have closed, or waiting is useless because no other proxy
// can take over its traffic.
func isDrainOver(proxy *v1alpha1.Proxy) bool {
	a := proxy.Status.Announcement
	switch {
	case awaitsDeregistration(proxy):
		return false
	case a == nil:
		return true
	case a.OpenConnections != nil && *a.OpenConnections == 0:
		return true
	case proxy.Status.ObservedGeneration < proxy.Generation:
		return false // A status from before the drain can lack a peer that has just joined.
	case proxy.ExternalTraffic() == v1alpha1.ExternalRequired && a.Addresses == 0:
		return true
	default:
		return isLastAnnouncer(a, proxy.Name)
	}
}

// isLastAnnouncer reports whether a draining proxy keeps its addresses because no other can take them.
func isLastAnnouncer(a *v1alpha1.ProxyAnnouncement, name string) bool {
	return len(a.BGPSessions) == 0 && len(a.Subnets) > 0 &&
		!slices.ContainsFunc(a.Subnets, func(s v1alpha1.AnnouncementSubnet) bool { return !slices.Equal(s.Announcers, []string{name}) })
}
