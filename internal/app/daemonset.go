package app

import (
	"context"
	"fmt"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/backoff"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// nodePollInterval must be well below the 40 s after which Kubernetes deletes the Pods of a deleted
	// Node, which revokes their tokens.
	nodePollInterval = 15 * time.Second
	// removalDrainTimeout must fit in the DaemonSet's terminationGracePeriodSeconds.
	removalDrainTimeout = 30 * time.Second
	// annotationRemoved on a Proxy means that the proxy set spec.draining itself. Its next Pod clears both.
	annotationRemoved = "fairlead.dev/removed-from-node"
)

// proxyPod is a proxy that a DaemonSet runs on a node of the hub.
type proxyPod struct {
	ProxyOptions
	hub client.Client
}

// runProxyPod runs a proxy, and decommissions it when its Pod is deleted for good. A Pod that is
// only being replaced leaves its rules in place.
func runProxyPod(ctx context.Context, o ProxyOptions) error {
	cfg, err := kubeclient.LoadConfig(o.Kubeconfig, o.Context, "proxy")
	if err != nil {
		return err
	}
	scheme, err := kubeclient.Scheme()
	if err != nil {
		return err
	}
	cfg.Timeout = 3 * time.Second
	p := &proxyPod{ProxyOptions: o}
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

func (p *proxyPod) node(ctx context.Context) (*metav1.PartialObjectMetadata, error) {
	node := &metav1.PartialObjectMetadata{}
	node.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind("Node"))
	return node, p.hub.Get(ctx, client.ObjectKey{Name: p.Name}, node)
}

// register records the Node on the Proxy, and ends the drain of an earlier removal.
func (p *proxyPod) register(ctx context.Context) error {
	proxy := &v1alpha1.Proxy{}
	if err := p.hub.Get(ctx, client.ObjectKey{Name: p.Name}, proxy); err != nil {
		return err
	}
	old := proxy.DeepCopy()
	metav1.SetMetaDataAnnotation(&proxy.ObjectMeta, v1alpha1.AnnotationNode, p.Name)
	if metav1.HasAnnotation(proxy.ObjectMeta, annotationRemoved) {
		delete(proxy.Annotations, annotationRemoved)
		proxy.Spec.Draining = false
	}
	return p.hub.Patch(ctx, proxy, client.MergeFrom(old))
}

// waitForRemoval returns true when the Node is deleted. Otherwise, it waits until ctx is done and
// reports whether the DaemonSet has stopped selecting the Node. In doubt, it returns false.
func (p *proxyPod) waitForRemoval(ctx context.Context) bool {
	var node *metav1.PartialObjectMetadata
	var err error
	background := context.WithoutCancel(ctx)
	for registered, stopping := false, false; !stopping; {
		interval := nodePollInterval
		if !registered {
			interval = time.Second
		}
		if stopping = !backoff.Sleep(ctx, interval); !registered && !stopping {
			registered = p.register(ctx) == nil
		}
		if node, err = p.node(background); apierrors.IsNotFound(err) {
			return true
		}
	}
	if err != nil {
		return false
	}
	set := &appsv1.DaemonSet{}
	if err := p.hub.Get(background, client.ObjectKey{Namespace: v1alpha1.ProxyPodNamespace, Name: p.DaemonSet}, set); err != nil {
		return apierrors.IsNotFound(err)
	}
	return set.DeletionTimestamp != nil || !labels.SelectorFromSet(set.Spec.Template.Spec.NodeSelector).Matches(labels.Set(node.Labels))
}

// drain hands the addresses to other proxies, and waits for the open connections to close.
func (p *proxyPod) drain(ctx context.Context) {
	p.Logger.Info("this node no longer runs a proxy; draining and decommissioning it", "timeout", removalDrainTimeout.String())
	ctx, cancel := context.WithTimeout(ctx, removalDrainTimeout)
	defer cancel()
	proxy := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: p.Name}}
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:""}},"spec":{"draining":true}}`, annotationRemoved)
	for err := p.hub.Patch(ctx, proxy, client.RawPatch(types.MergePatchType, patch)); err == nil && backoff.Sleep(ctx, 250*time.Millisecond); {
		err = p.hub.Get(ctx, client.ObjectKey{Name: p.Name}, proxy)
		if a := proxy.Status.Announcement; a == nil || a.OpenConnections != nil && *a.OpenConnections == 0 || isLastAnnouncer(a, p.Name) {
			return
		}
	}
}

// isLastAnnouncer reports whether a draining proxy keeps its addresses because no other can take them.
func isLastAnnouncer(a *v1alpha1.ProxyAnnouncement, name string) bool {
	return len(a.BGPSessions) == 0 && len(a.Subnets) > 0 &&
		!slices.ContainsFunc(a.Subnets, func(s v1alpha1.AnnouncementSubnet) bool { return !slices.Equal(s.Announcers, []string{name}) })
}
