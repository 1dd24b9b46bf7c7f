package gateway

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/agent/source/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const (
	kindGateway, kindListenerSet           = "Gateway", "ListenerSet"
	kindHTTP, kindGRPC, kindTLS            = "HTTPRoute", "GRPCRoute", "TLSRoute"
	kindTCP, kindUDP                       = "TCPRoute", "UDPRoute"
	kindService, kindSecret, kindConfigMap = "Service", "Secret", "ConfigMap"
	kindNamespace                          = "Namespace"

	// caKey is the key of the CA certificates in a ConfigMap.
	caKey = "ca.crt"
	// discoveryInterval is the time between checks for CRDs that are not installed.
	discoveryInterval = 5 * time.Second
)

// Kind describes a kind of gateway.networking.k8s.io/v1.
type Kind struct {
	Name, Resource string
	Scope          meta.RESTScope
	object         client.Object
	list           client.ObjectList
}

// Kinds returns the kinds that the source watches once their CRDs are installed.
func Kinds() []Kind {
	namespaced := meta.RESTScopeNamespace
	return []Kind{
		{kindGateway, "gateways", namespaced, &gwv1.Gateway{}, &gwv1.GatewayList{}},
		{"GatewayClass", "gatewayclasses", meta.RESTScopeRoot, &gwv1.GatewayClass{}, &gwv1.GatewayClassList{}},
		{kindListenerSet, "listenersets", namespaced, &gwv1.ListenerSet{}, &gwv1.ListenerSetList{}},
		{"ReferenceGrant", "referencegrants", namespaced, &gwv1.ReferenceGrant{}, &gwv1.ReferenceGrantList{}},
		{"BackendTLSPolicy", "backendtlspolicies", namespaced, &gwv1.BackendTLSPolicy{}, &gwv1.BackendTLSPolicyList{}},
		{kindHTTP, "httproutes", namespaced, &gwv1.HTTPRoute{}, &gwv1.HTTPRouteList{}},
		{kindGRPC, "grpcroutes", namespaced, &gwv1.GRPCRoute{}, &gwv1.GRPCRouteList{}},
		{kindTLS, "tlsroutes", namespaced, &gwv1.TLSRoute{}, &gwv1.TLSRouteList{}},
		{kindTCP, "tcproutes", namespaced, &gwv1.TCPRoute{}, &gwv1.TCPRouteList{}},
		{kindUDP, "udproutes", namespaced, &gwv1.UDPRoute{}, &gwv1.UDPRouteList{}},
	}
}

// TrimConfigMap is a cache transform that keeps only the CA certificates of a ConfigMap.
func TrimConfigMap(o any) (any, error) {
	c, ok := o.(*v1.ConfigMap)
	if !ok {
		return o, nil
	}
	return &v1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.Namespace, Name: c.Name, UID: c.UID, ResourceVersion: c.ResourceVersion},
		Data:       map[string]string{caKey: c.Data[caKey]},
	}, nil
}

// reference identifies an object of the core API group in the tenant cluster.
type reference struct {
	kind string
	key  syncer.Key
}

// input is the state of the tenant cluster. It must not be modified.
type input struct {
	// objects holds the Gateway API objects, oldest first.
	objects []client.Object
	// get reads a referenced object into the given one, and reports whether it exists.
	get func(reference, client.Object) bool
}

// objectsOf returns the objects of type T.
func objectsOf[T client.Object](in *input) (out []T) {
	for _, o := range in.objects {
		if x, ok := o.(T); ok {
			out = append(out, x)
		}
	}
	return out
}

func sortByAge(objects []client.Object) {
	keys := make(map[client.Object]string, len(objects))
	for _, o := range objects {
		keys[o] = routing.Precedence(o)
	}
	slices.SortStableFunc(objects, func(a, b client.Object) int { return cmp.Compare(keys[a], keys[b]) })
}

// list reads the objects of the installed kinds from the cache.
func (s *source) list(ctx context.Context, installed []Kind) (objects []client.Object, err error) {
	for _, k := range installed {
		list := k.list.DeepCopyObject().(client.ObjectList)
		err = errors.Join(err, s.Tenant.List(ctx, list), meta.EachListItem(list, func(o runtime.Object) error {
			objects = append(objects, o.(client.Object))
			return nil
		}))
	}
	sortByAge(objects)
	return objects, err
}

// discover starts to watch each kind once its CRD is installed. It publishes the kinds only after it
// has checked all of them, so that no route is served without its policies.
func (s *source) discover(ctx context.Context, c cache.Cache) {
	all := Kinds()
	for installed := []Kind{}; ; {
		err := s.watchNewKinds(ctx, c, all, &installed)
		if last := s.installed.Load(); err == nil && (last == nil || len(*last) < len(installed)) {
			s.installed.Store(new(slices.Clone(installed)))
			s.changed()
		} else if err != nil && ctx.Err() == nil {
			s.Log.Warn("failed to check for Gateway API CRDs; retrying", "err", err)
		}
		if err == nil && len(installed) == len(all) {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(discoveryInterval):
		}
	}
}

func (s *source) watchNewKinds(ctx context.Context, c cache.Cache, all []Kind, installed *[]Kind) error {
	for _, k := range all {
		if slices.Contains(*installed, k) {
			continue
		}
		probeCtx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
		err := s.TenantLive.List(probeCtx, k.list.DeepCopyObject().(client.ObjectList), client.Limit(1))
		cancel()
		switch {
		case apierrors.IsNotFound(err) && k.Name == kindGateway:
			return nil
		case apierrors.IsNotFound(err):
			continue
		case err == nil && k.Name == kindGateway:
			err = errors.Join(watch(ctx, c, &v1.ConfigMap{}, s.referenced(kindConfigMap)), watch(ctx, c, &v1.Namespace{}, s.referenced(kindNamespace)))
		}
		if err == nil {
			err = watch(ctx, c, k.object, func(o client.Object, event syncer.EventType) {
				if event == syncer.Deleted && k.Name == kindGateway {
					s.deleted.Add(o.GetUID())
				}
				if event != syncer.Updated {
					s.updates.Forget(o.GetUID())
				}
				s.changed()
			})
		}
		if err != nil {
			return err
		}
		s.Log.Info("watching Gateway API objects", "kind", k.Name)
		*installed = append(*installed, k)
	}
	return nil
}

// watch returns once the kind is cached.
func watch(ctx context.Context, c cache.Cache, kind client.Object, handle func(client.Object, syncer.EventType)) error {
	informer, err := c.GetInformer(ctx, kind)
	if err != nil {
		return err
	}
	_, err = informer.AddEventHandler(toolscache.ResourceEventHandlerFuncs{
		AddFunc:    func(o any) { handle(o.(client.Object), syncer.Created) },
		UpdateFunc: func(_, o any) { handle(o.(client.Object), syncer.Updated) },
		DeleteFunc: func(o any) {
			if missed, ok := o.(toolscache.DeletedFinalStateUnknown); ok {
				handle(missed.Obj.(client.Object), syncer.Missing)
			} else {
				handle(o.(client.Object), syncer.Deleted)
			}
		},
	})
	return err
}
