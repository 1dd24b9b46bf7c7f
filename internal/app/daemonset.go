package app

import (
	"context"
	"fmt"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/backoff"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/placement"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/wake"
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
	// removalDrainTimeout must fit in the DaemonSet's terminationGracePeriodSeconds.
	removalDrainTimeout = 30 * time.Second
	// podRequestTimeout limits each request to the hub, except watches.
	podRequestTimeout = 3 * time.Second
)

// proxyPod is a proxy that a DaemonSet runs on a node of the hub.
type proxyPod struct {
	ProxyOptions
	hub client.Client
	// watcher has no request timeout.
	watcher client.WithWatch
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
	if p.watcher, err = client.NewWithWatch(cfg, client.Options{Scheme: scheme}); err != nil {
		return err
	}
	cfg.Timeout = podRequestTimeout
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
	running, stop := context.WithCancel(background)
	defer stop()
	removed := make(chan bool, 1)
	go func() {
		defer stop()
		gone := p.waitForRemoval(ctx)
		if gone {
			p.drain(background)
		}
		removed <- gone
	}()
	if err := runProxy(running, o); running.Err() == nil || !<-removed {
		return err
	}
	err = DecommissionProxy(background, DecommissionOptions{
		Kubeconfig: o.Kubeconfig, Context: o.Context, Name: o.Name, StateDir: o.StateDir, RuntimeDir: o.HTTP.RuntimeDir, Dataplane: o.Dataplane, Force: true, Logger: o.Logger,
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

// updateProxy records the Node on the Proxy, and starts or ends the proxy's own drain.
func (p *proxyPod) updateProxy(ctx context.Context, cause drainCause) error {
	return retry.RetryOnConflict(retry.DefaultRetry, func() error {
		proxy := &v1alpha1.Proxy{}
		if err := p.hub.Get(ctx, client.ObjectKey{Name: p.Name}, proxy); err != nil {
			return err
		}

		old := proxy.DeepCopy()
		metav1.SetMetaDataAnnotation(&proxy.ObjectMeta, v1alpha1.AnnotationNode, p.Name)
		setDrainCause(proxy, cause)
		if equality.Semantic.DeepEqual(old, proxy) {
			return nil
		}
		return p.hub.Patch(ctx, proxy, client.MergeFromWithOptions(old, client.MergeFromWithOptimisticLock{}))
	})
}

// followNode drains the proxy while its Node is cordoned or surplus.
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
	return p.updateProxy(ctx, drainCauseOf(node, state))
}

// waitForRemoval keeps the Proxy in step with the Node, and returns true when the Node is deleted.
// Otherwise, it waits until ctx is done and reports whether the Pod is removed for good.
func (p *proxyPod) waitForRemoval(ctx context.Context) bool {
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
	return p.isRemoved(context.WithoutCancel(ctx))
}

// isRemoved reports whether no other process will replace this one on its Node. In doubt, it returns false.
func (p *proxyPod) isRemoved(ctx context.Context) bool {
	node, err := p.node(ctx)
	if err != nil {
		return apierrors.IsNotFound(err)
	}
	set, err := p.daemonSet(ctx)
	if err != nil {
		return apierrors.IsNotFound(err)
	}

	switch placement.FitOf(set, node) {
	case placement.PodEvicted:
		if placement.IsEligible(set, node) { // Only the label evicts the Pod.
			return p.mayEnterStandby(ctx)
		}
		return true
	case placement.PodNotReplaced:
		return p.isPodDeleted(ctx, set)
	}

	// Kubernetes deletes the Pods of a namespace before its DaemonSets.
	namespace := &corev1.Namespace{}
	err = p.hub.Get(ctx, client.ObjectKey{Name: set.Namespace}, namespace)
	return err == nil && namespace.DeletionTimestamp != nil
}

// mayEnterStandby reports whether the proxy may discard its state. A hub restore can bring back an
// outdated label, and the manager then needs that state to rebuild the allocations.
func (p *proxyPod) mayEnterStandby(ctx context.Context) bool {
	proxy := &v1alpha1.Proxy{}
	err := p.hub.Get(ctx, client.ObjectKey{Name: p.Name}, proxy)
	if apierrors.IsNotFound(err) {
		_, err := checkpoint.Read(checkpoint.OS{}, p.StateDir, p.Name)
		return err != nil // A new proxy has no state yet.
	}
	return err == nil && isDispensable(proxy)
}

// isPodDeleted distinguishes the deletion of this Pod from a restart of its container.
func (p *proxyPod) isPodDeleted(ctx context.Context, set *appsv1.DaemonSet) bool {
	pods := &corev1.PodList{}
	if err := p.hub.List(ctx, pods, client.InNamespace(set.Namespace), client.MatchingFields{"spec.nodeName": p.Name}); err != nil {
		return false
	}
	remains := func(pod corev1.Pod) bool { return metav1.IsControlledBy(&pod, set) && pod.DeletionTimestamp == nil }
	return !slices.ContainsFunc(pods.Items, remains)
}

// drain hands the addresses to other proxies, and waits for the open connections to close.
func (p *proxyPod) drain(ctx context.Context) {
	p.Logger.Info("this node no longer runs a proxy; draining and decommissioning it", "timeout", removalDrainTimeout.String())
	ctx, cancel := context.WithTimeout(ctx, removalDrainTimeout)
	defer cancel()
	if err := p.updateProxy(ctx, drainForRemoval); err != nil {
		p.Logger.Warn("failed to drain the proxy", "err", err)
		return
	}

	for backoff.Sleep(ctx, 250*time.Millisecond) {
		proxy := &v1alpha1.Proxy{}
		if err := p.hub.Get(ctx, client.ObjectKey{Name: p.Name}, proxy); err != nil {
			return
		}
		if isDrainOver(proxy) {
			return
		}
	}
}

// isDrainOver reports whether a draining proxy has nothing left to wait for.
func isDrainOver(proxy *v1alpha1.Proxy) bool {
	a := proxy.Status.Announcement
	switch {
	case a == nil:
		return true
	case a.OpenConnections != nil && *a.OpenConnections == 0:
		return true
	case proxy.Status.ObservedGeneration < proxy.Generation:
		return false // A status from before the drain can lack a peer that has just joined.
	default:
		return isLastAnnouncer(a, proxy.Name)
	}
}

// isLastAnnouncer reports whether a draining proxy keeps its addresses because no other can take them.
func isLastAnnouncer(a *v1alpha1.ProxyAnnouncement, name string) bool {
	return len(a.BGPSessions) == 0 && len(a.Subnets) > 0 &&
		!slices.ContainsFunc(a.Subnets, func(s v1alpha1.AnnouncementSubnet) bool { return !slices.Equal(s.Announcers, []string{name}) })
}
