// Package proxyplacement limits the number of Nodes on which the hub's DaemonSet runs proxies, so that a large
// hub does not need a proxy on every Node. Package placement decides which proxies are active, draining or on
// standby, and this package writes that state to a label of each Node. Start at reconciler.Reconcile.
package proxyplacement

import (
	"context"
	"fmt"
	"reflect"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/model/placement"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const name = "proxyplacement"

// Options configures the controller.
type Options struct {
	// DaemonSet names the proxies' DaemonSet. If it is empty, the controller does not run.
	DaemonSet string
	// MaxNodes is the number of Nodes that run a proxy, or 0 for all.
	MaxNodes int
}

// Setup adds the controller that chooses the hub Nodes on which the DaemonSet runs proxies, if
// --max-proxy-nodes limits their number. It does nothing if o names no DaemonSet.
func Setup(m *setup.Manager, o Options) error {
	if o.DaemonSet == "" {
		return nil
	}
	if o.MaxNodes < 0 {
		return fmt.Errorf("--max-proxy-nodes is %d; use a positive number, or 0 for all nodes", o.MaxNodes)
	}

	r := &reconciler{
		client: m.Client,
		logger: m.Logger.With("controller", name),
		events: setup.Recorder[client.Object](m, "PlaceProxies"),
		limit:  o.MaxNodes,
	}
	daemonSet := func(context.Context, client.Object) []reconcile.Request {
		return []reconcile.Request{setup.Request(v1alpha1.ProxyPodNamespace, o.DaemonSet)}
	}
	return m.AddController(name, r, 1,
		m.Kind(&appsv1.DaemonSet{}, daemonSet, setup.ContentChanged),
		m.Kind(&corev1.Node{}, daemonSet, predicate.Funcs{UpdateFunc: nodeChanged}),
		m.Kind(&v1alpha1.Proxy{}, daemonSet, predicate.Funcs{UpdateFunc: proxyChanged}),
		m.Kind(&v1alpha1.LoadBalancerClass{}, daemonSet, setup.ContentChanged),
		m.Kind(&v1alpha1.AddressPool{}, daemonSet, setup.ContentChanged),
		m.Kind(&v1alpha1.ProxyPool{}, daemonSet, setup.ContentChanged),
	)
}

// nodeChanged ignores the kubelet's periodic updates, whose timestamps the cache omits.
func nodeChanged(e event.UpdateEvent) bool {
	old := e.ObjectOld.(*corev1.Node)
	node := e.ObjectNew.(*corev1.Node)
	return setup.LabelsChanged.Update(e) || !reflect.DeepEqual(old.Spec, node.Spec) || !reflect.DeepEqual(old.Status, node.Status)
}

// proxyChanged ignores acknowledgements.
func proxyChanged(e event.UpdateEvent) bool {
	old := placement.NewProxy(e.ObjectOld.(*v1alpha1.Proxy))
	proxy := placement.NewProxy(e.ObjectNew.(*v1alpha1.Proxy))
	return !reflect.DeepEqual(old, proxy)
}
