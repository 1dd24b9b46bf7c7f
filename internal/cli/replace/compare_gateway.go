package replace

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/lbaddress"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
)

// previewGateways returns what would be wrong with the Gateway API objects of a cluster, which may be nil.
func previewGateways(in *inventory) map[string]*gatewaygraph.Findings {
	if in == nil {
		return nil
	}
	input := gatewaygraph.PreviewInput{Complete: true}
	for _, r := range slices.SortedFunc(maps.Keys(in.gatewayObjects), compareRefs) {
		input.Objects = append(input.Objects, *in.gatewayObjects[r])
	}
	for _, s := range in.services {
		input.Services = append(input.Services, *s)
	}
	return gatewaygraph.Preview(input)
}

// compareGatewayObject checks a Gateway, ListenerSet or route, together with the objects that are attached to it and
// have nothing of their own in the hub: policies, TCPRoutes and UDPRoutes.
func (c *comparison) compareGatewayObject(o *Object, r ref) {
	next := c.next.gatewayObjects[r]
	if next == nil {
		o.reportMissing()
		return
	}
	if !c.next.leadsToOwnGateway(r) {
		o.blockf("in the new cluster, it belongs to no Gateway with one of Fairlead's GatewayClasses; create the Gateway or the class")
		return
	}

	members := append([]ref{r}, c.next.attachedTo(r)...)
	for _, member := range members {
		c.checkGatewayReferences(o, member)
	}
	if c.old == nil || c.old.gatewayObjects[r] == nil {
		c.checkRestrictionKept(o, r, c.next.hasRoutePolicy(r))
		return
	}

	checkClassRequest(o, c.old.gatewayObjects[r].GetAnnotations(), next.GetAnnotations())
	members = append(members, c.old.attachedTo(r)...)
	if r.Kind == gatewaygraph.KindGateway {
		c.compareGatewayAnnotations(o, r)
	}
	for _, member := range members {
		c.compareSpecs(o, member)
	}
}

// checkGatewayReferences reports what an object of the new cluster refers to and cannot use.
func (c *comparison) checkGatewayReferences(o *Object, r ref) {
	spec := c.next.gatewayObjects[r].Object["spec"]
	for _, service := range references(spec, r, gatewaygraph.KindService, "backendRefs", "backendRef") {
		if service.Kind == gatewaygraph.KindService {
			c.checkBackend(o, service.Key, c.hub.tenant.Spec.TargetType)
		}
	}
	for _, secret := range references(spec, r, gatewaygraph.KindSecret, "certificateRefs", "clientCertificateRef") {
		c.checkData(o, secret, true)
	}
	for _, data := range references(spec, r, gatewaygraph.KindSecret, "caCertificateRefs", "secretName") {
		if data.Kind == gatewaygraph.KindSecret || data.Kind == gatewaygraph.KindConfigMap {
			c.checkData(o, data, false)
		}
	}
	if len(o.Blockers) > 0 {
		return // The preview would repeat them.
	}

	none := &gatewaygraph.Findings{}
	known := cmp.Or(c.oldGatewayProblems[describe(r)], none).Blockers
	for _, problem := range cmp.Or(c.nextGatewayProblems[describe(r)], none).Blockers {
		if slices.Contains(known, problem) {
			o.idle = true
		} else {
			o.blockf("%s", problem)
		}
	}
}

// compareSpecs reports how an object differs between the clusters, in either of which it may be missing.
func (c *comparison) compareSpecs(o *Object, r ref) {
	old, next := c.old.gatewayObjects[r], c.next.gatewayObjects[r]
	switch {
	case next == nil && c.next.missingCRDs.Has(r.Kind):
		o.blockf("the new cluster has no %s; install the CRD for that kind, and create it", describe(r))
		return
	case next == nil:
		o.blockf("the new cluster has no %s; create it", describe(r))
		return
	case old == nil && r.Kind == gatewaygraph.KindRoutePolicy:
		o.blockf("only the new cluster has %s, which may override a restriction", describe(r))
		return
	case old == nil:
		o.changef("only the new cluster has %s", describe(r))
		return
	}

	fields := differingFields("spec", old.Object["spec"], next.Object["spec"])
	if len(fields) == 0 {
		return
	}
	if slices.ContainsFunc(fields, mayAffectAccess) {
		o.blockf("%s differs in %s, which may stop requests or remove a restriction", describe(r), listFields(fields))
	} else {
		o.changef("%s differs in %s", describe(r), listFields(fields))
	}
}

// mayAffectAccess reports whether a field may decide which requests are served. An unknown field may.
func mayAffectAccess(field string) bool {
	harmless := []string{".backendRefs", ".timeouts", ".retry", ".sessionPersistence", ".certificateRefs"}
	return !slices.ContainsFunc(harmless, func(part string) bool { return strings.Contains(field, part) })
}

// compareGatewayAnnotations reports differences in the annotations of a Gateway and its class that configure its
// LoadBalancer. Those in spec.infrastructure are compared with the spec.
func (c *comparison) compareGatewayAnnotations(o *Object, gateway ref) {
	annotations := func(in *inventory) map[string]string {
		own := in.gatewayObjects[gateway].GetAnnotations()
		if class := in.gatewayObjects[in.classRef(gateway)]; class != nil {
			return labels.Merge(class.GetAnnotations(), own)
		}
		return own
	}
	old, next := annotations(c.old), annotations(c.next)
	if len(o.Blockers) == 0 {
		checkClassRequest(o, old, next)
	}

	keys := append(lbaddress.ForeignAnnotations(), v1.AnnotationLoadBalancerSourceRangesKey, v1alpha1.AnnotationAddresses,
		v1alpha1.AnnotationAddressPool, v1alpha1.AnnotationSharingKey, v1alpha1.AnnotationSharingNamespaces)
	if differing := differingAnnotations(old, next, keys...); len(differing) > 0 {
		o.blockf("the annotations %s of it or its GatewayClass differ, which may change its address or remove a restriction", listFields(differing))
	}
}

func (in *inventory) classRef(gateway ref) ref {
	name, _, _ := unstructured.NestedString(in.gatewayObjects[gateway].Object, "spec", "gatewayClassName")
	return ref{Kind: gatewaygraph.KindGatewayClass, Key: types.NamespacedName{Name: name}}
}

// leadsToOwnGateway reports whether r is a Gateway that the agent serves, or has one among its ancestors.
func (in *inventory) leadsToOwnGateway(r ref) bool {
	if in.gatewayObjects[r] == nil {
		return false
	}
	if r.Kind != gatewaygraph.KindGateway {
		return slices.ContainsFunc(in.parentsOf(r), in.leadsToOwnGateway)
	}

	class := in.gatewayObjects[in.classRef(r)]
	if class == nil {
		return false
	}
	controller, _, _ := unstructured.NestedString(class.Object, "spec", "controllerName")
	return controller == v1alpha1.GatewayController
}

// parentsOf returns the Gateways and ListenerSets that a route or ListenerSet names. A ListenerSet can name only a
// Gateway.
func (in *inventory) parentsOf(r ref) []ref {
	if in.gatewayObjects[r] == nil {
		return nil
	}
	parents := references(in.gatewayObjects[r].Object["spec"], r, gatewaygraph.KindGateway, "parentRefs", "parentRef")
	return slices.DeleteFunc(parents, func(parent ref) bool {
		isListenerSet := parent.Kind == gatewaygraph.KindListenerSet && r.Kind != gatewaygraph.KindListenerSet
		return parent.Kind != gatewaygraph.KindGateway && !isListenerSet
	})
}

// attachedTo returns the policies that target r or its backends, and the TCPRoutes and UDPRoutes whose parent it is.
func (in *inventory) attachedTo(r ref) (attached []ref) {
	targets := append(references(in.gatewayObjects[r].Object["spec"], r, gatewaygraph.KindService, "backendRefs"), r)
	isTarget := func(target ref) bool { return slices.Contains(targets, target) }

	for candidate, o := range in.gatewayObjects {
		switch candidate.Kind {
		case gatewaygraph.KindRoutePolicy, gatewaygraph.KindTLSPolicy, gatewaygraph.KindTCPRoute, gatewaygraph.KindUDPRoute:
			if slices.ContainsFunc(references(o.Object["spec"], candidate, gatewaygraph.KindGateway, "targetRefs", "parentRefs"), isTarget) {
				attached = append(attached, candidate)
			}
		}
	}
	slices.SortFunc(attached, compareRefs)
	return attached
}

// hasRoutePolicy reports whether a RoutePolicy targets r or one of its ancestors.
func (in *inventory) hasRoutePolicy(r ref) bool {
	if in.gatewayObjects[r] == nil {
		return false
	}
	isPolicy := func(attached ref) bool { return attached.Kind == gatewaygraph.KindRoutePolicy }
	return slices.ContainsFunc(in.attachedTo(r), isPolicy) || slices.ContainsFunc(in.parentsOf(r), in.hasRoutePolicy)
}

// references returns the objects that the named fields refer to, at any depth of a decoded JSON value. Each such
// field holds a name, an object reference, or a list of those. A reference defaults to defaultKind, and to the
// namespace of from.
func references(value any, from ref, defaultKind string, fields ...string) (found []ref) {
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			found = append(found, references(item, from, defaultKind, fields...)...)
		}
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(value)) {
			if slices.Contains(fields, key) {
				found = append(found, parseReferences(value[key], from, defaultKind)...)
			}
			found = append(found, references(value[key], from, defaultKind, fields...)...)
		}
	}
	return found
}

func parseReferences(value any, from ref, defaultKind string) (found []ref) {
	switch value := value.(type) {
	case string:
		return []ref{{Kind: defaultKind, Key: types.NamespacedName{Namespace: from.Key.Namespace, Name: value}}}
	case []any:
		for _, item := range value {
			found = append(found, parseReferences(item, from, defaultKind)...)
		}
	case map[string]any:
		kind, _ := value["kind"].(string)
		namespace, _ := value["namespace"].(string)
		name, _ := value["name"].(string)
		key := types.NamespacedName{Namespace: cmp.Or(namespace, from.Key.Namespace), Name: name}
		return []ref{{Kind: cmp.Or(kind, defaultKind), Key: key}}
	}
	return found
}
