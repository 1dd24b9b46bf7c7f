package app

import (
	"context"
	"errors"
	"fmt"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/backoff"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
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
	err = errors.Join(err, p.setDraining(background, false)) // The node may run a proxy again.
	<-ctx.Done()                                             // The kubelet would restart the container.
	return err
}

// waitForRemoval returns true when the Node is deleted. Otherwise, it waits until ctx is done and
// reports whether the DaemonSet has stopped selecting the Node. In doubt, it returns false.
func (p *proxyPod) waitForRemoval(ctx context.Context) bool {
	node, background := &metav1.PartialObjectMetadata{}, context.WithoutCancel(ctx)
	node.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind("Node"))
	for annotated, stopping := false, false; !stopping; {
		interval := nodePollInterval
		if !annotated {
			interval = time.Second
		}
		if stopping = !backoff.Sleep(ctx, interval); !annotated && !stopping {
			annotated = p.patch(ctx, fmt.Sprintf(`{"metadata":{"annotations":{%q:%q}}}`, v1alpha1.AnnotationNode, p.Name)) == nil
		}
		if err := p.hub.Get(background, client.ObjectKey{Name: p.Name}, node); apierrors.IsNotFound(err) {
			return true
		} else if err != nil && stopping {
			return false
		}
	}
	set := &appsv1.DaemonSet{}
	if err := p.hub.Get(background, client.ObjectKey{Namespace: v1alpha1.ProxyPodNamespace, Name: p.DaemonSet}, set); err != nil {
		return apierrors.IsNotFound(err)
	}
	return set.DeletionTimestamp != nil || !labels.SelectorFromSet(set.Spec.Template.Spec.NodeSelector).Matches(labels.Set(node.Labels))
}

// drain hands the addresses to other proxies, and waits for the open connections to close.
func (p *proxyPod) drain(ctx context.Context) {
	p.Logger.Info("this node no longer runs a proxy; draining and decommissioning it", "timeout", removalDrainTimeout)
	ctx, cancel := context.WithTimeout(ctx, removalDrainTimeout)
	defer cancel()
	for err := p.setDraining(ctx, true); err == nil && backoff.Sleep(ctx, 250*time.Millisecond); {
		proxy := &v1alpha1.Proxy{}
		err = p.hub.Get(ctx, client.ObjectKey{Name: p.Name}, proxy)
		if a := proxy.Status.Announcement; a == nil || a.OpenConnections != nil && *a.OpenConnections == 0 {
			return
		}
	}
}

func (p *proxyPod) setDraining(ctx context.Context, draining bool) error {
	return client.IgnoreNotFound(p.patch(ctx, fmt.Sprintf(`{"spec":{"draining":%t}}`, draining)))
}

func (p *proxyPod) patch(ctx context.Context, patch string) error {
	return p.hub.Patch(ctx, &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: p.Name}}, client.RawPatch(types.MergePatchType, []byte(patch)))
}
