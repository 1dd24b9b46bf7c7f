package replace

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ref identifies an object in a tenant cluster.
type ref = gatewaygraph.ObjectRef

const kindIngress = string(v1alpha1.OriginIngress)

func describe(r ref) string {
	if r.Key.Namespace == "" {
		return r.Kind + " " + r.Key.Name
	}
	return r.Kind + " " + r.Key.String()
}

func compareRefs(a, b ref) int { return cmp.Compare(describe(a), describe(b)) }

// inventory holds the objects of a tenant cluster that decide what Fairlead serves.
type inventory struct {
	nodes     []v1.Node
	services  map[types.NamespacedName]*v1.Service
	ingresses map[types.NamespacedName]*networkingv1.Ingress
	// endpoints holds the addresses of each Service's ready endpoints.
	endpoints      map[types.NamespacedName][]endpoint
	ingressClasses []networkingv1.IngressClass
	parameters     map[string]ingressv1.IngressClassParametersSpec
	// gatewayObjects holds the Namespaces and the objects of gatewaygraph.Kinds.
	gatewayObjects map[ref]*unstructured.Unstructured
	// missingCRDs holds the kinds that the cluster does not serve.
	missingCRDs sets.Set[string]

	// readData returns the data of a Secret or ConfigMap, or nil if it does not exist. It records a failure in err.
	readData func(ref) map[string]any
	err      error
}

// endpoint is a ready endpoint. port is 0 if it has no TCP port.
type endpoint struct {
	address string
	port    int32
	node    string
}

// readInventory lists the objects of a cluster. Secrets and ConfigMaps are read later, and only if an object names
// them.
func readInventory(ctx context.Context, cluster client.Reader) (*inventory, error) {
	var (
		nodes      v1.NodeList
		services   v1.ServiceList
		endpoints  discoveryv1.EndpointSliceList
		ingresses  networkingv1.IngressList
		classes    networkingv1.IngressClassList
		parameters ingressv1.IngressClassParametersList
	)
	for _, list := range []client.ObjectList{&nodes, &services, &endpoints, &ingresses, &classes} {
		if err := cluster.List(ctx, list); err != nil {
			return nil, err
		}
	}

	in := &inventory{
		nodes:          nodes.Items,
		services:       byKey(services.Items),
		ingresses:      byKey(ingresses.Items),
		endpoints:      readyEndpoints(endpoints.Items),
		ingressClasses: classes.Items,
		parameters:     map[string]ingressv1.IngressClassParametersSpec{},
		gatewayObjects: map[ref]*unstructured.Unstructured{},
		missingCRDs:    sets.New[string](),
	}
	in.readData = in.dataReader(ctx, cluster)

	if err := in.listIfServed(ctx, cluster, ingressv1.Kind, &parameters); err != nil {
		return nil, err
	}
	for _, p := range parameters.Items {
		in.parameters[p.Name] = p.Spec
	}
	return in, in.readGatewayObjects(ctx, cluster)
}

func (in *inventory) readGatewayObjects(ctx context.Context, cluster client.Reader) error {
	kinds := []schema.GroupVersionKind{v1.SchemeGroupVersion.WithKind(gatewaygraph.KindNamespace)}
	for _, kind := range gatewaygraph.Kinds() {
		kinds = append(kinds, kind.GroupVersionKind())
	}

	for _, kind := range kinds {
		list := &unstructured.UnstructuredList{}
		list.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
		if err := in.listIfServed(ctx, cluster, kind.Kind, list); err != nil {
			return err
		}
		for key, o := range byKey(list.Items) {
			in.gatewayObjects[ref{Kind: kind.Kind, Key: key}] = o
		}
	}
	return nil
}

// listIfServed lists a kind, or records that its CRD is missing.
func (in *inventory) listIfServed(ctx context.Context, cluster client.Reader, kind string, list client.ObjectList) error {
	err := cluster.List(ctx, list)
	if meta.IsNoMatchError(err) || apierrors.IsNotFound(err) {
		in.missingCRDs.Insert(kind)
		return nil
	}
	if err != nil {
		return fmt.Errorf("listing the objects of kind %s: %w", kind, err)
	}
	return nil
}

// dataReader returns the function for in.readData, which reads each object once.
func (in *inventory) dataReader(ctx context.Context, cluster client.Reader) func(ref) map[string]any {
	known := map[ref]map[string]any{}
	return func(r ref) map[string]any {
		if data, found := known[r]; found || in.err != nil {
			return data
		}

		o := &unstructured.Unstructured{}
		o.SetGroupVersionKind(v1.SchemeGroupVersion.WithKind(r.Kind))
		switch err := cluster.Get(ctx, r.Key, o); {
		case err == nil:
			known[r] = map[string]any{"data": o.Object["data"]}
		case apierrors.IsNotFound(err):
			known[r] = nil
		default:
			in.err = fmt.Errorf("reading %s: %w", describe(r), err)
		}
		return known[r]
	}
}

// byKey indexes the items that are not being deleted.
func byKey[T any, P interface {
	*T
	client.Object
}](items []T) map[types.NamespacedName]P {
	indexed := map[types.NamespacedName]P{}
	for i := range items {
		if item := P(&items[i]); item.GetDeletionTimestamp() == nil {
			indexed[client.ObjectKeyFromObject(item)] = item
		}
	}
	return indexed
}

func readyEndpoints(all []discoveryv1.EndpointSlice) map[types.NamespacedName][]endpoint {
	isTCP := func(p discoveryv1.EndpointPort) bool { return ptr.Deref(p.Protocol, v1.ProtocolTCP) == v1.ProtocolTCP }

	ready := map[types.NamespacedName][]endpoint{}
	for _, slice := range all {
		var port int32
		if i := slices.IndexFunc(slice.Ports, isTCP); i >= 0 {
			port = ptr.Deref(slice.Ports[i].Port, 0)
		}

		service := types.NamespacedName{Namespace: slice.Namespace, Name: slice.Labels[discoveryv1.LabelServiceName]}
		for _, e := range slice.Endpoints {
			if ptr.Deref(e.Conditions.Ready, true) && len(e.Addresses) > 0 {
				ready[service] = append(ready[service], endpoint{address: e.Addresses[0], port: port, node: ptr.Deref(e.NodeName, "")})
			}
		}
	}
	return ready
}

// resolveAlias returns the Service that an ExternalName Service names, or else the given one.
func (in *inventory) resolveAlias(service types.NamespacedName) types.NamespacedName {
	s := in.services[service]
	if s == nil || s.Spec.Type != v1.ServiceTypeExternalName {
		return service
	}
	named, certain := ingressnginx.ServiceNamedBy(strings.TrimSuffix(s.Spec.ExternalName, "."))
	if certain || in.services[named] != nil {
		return named
	}
	return service
}

// hasEndpointOnEligibleNode reports whether a Node that can be a target has a ready endpoint of a Service.
func (in *inventory) hasEndpointOnEligibleNode(service types.NamespacedName) bool {
	nodes := sets.New[string]()
	for _, e := range in.endpoints[service] {
		nodes.Insert(e.node)
	}
	return slices.ContainsFunc(in.eligibleNodes(), func(t v1alpha1.Target) bool { return nodes.Has(t.Name) })
}

// canAnswer reports whether a Service exists and has somewhere to send its traffic.
func (in *inventory) canAnswer(service types.NamespacedName) bool {
	s := in.services[service]
	return s != nil && (s.Spec.Type == v1.ServiceTypeExternalName || len(in.endpoints[service]) > 0)
}
