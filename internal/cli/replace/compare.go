package replace

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
)

// maxListedFields limits the fields that a message names.
const maxListedFields = 4

// comparison finds what the objects that the hub serves would lose in the new cluster. Where it cannot tell whether a
// difference removes a restriction, it reports a blocker.
type comparison struct {
	hub *hubObjects
	// old is nil if the old cluster cannot be read.
	old, next *inventory
	agent     agentSettings

	// gatewayProblems holds what Gateway API objects lack in each cluster, by their description.
	oldGatewayProblems, nextGatewayProblems map[string]*gatewaygraph.Findings
	// podBackends holds the new cluster's Services whose Pods will be targets.
	podBackends sets.Set[types.NamespacedName]
	// usesNodes is true if another Service's node ports will be.
	usesNodes bool
	// frontedAddresses holds the addresses of the new cluster's own load balancers that will be targets.
	frontedAddresses []netip.Prefix
}

// agentSettings holds the settings of the new cluster's agent that limit what it serves.
type agentSettings struct {
	filter           serviceclaim.Filter
	ingress          bool
	secretNamespaces secretcopy.Namespaces
}

// objects returns the findings for each object that the hub serves, and for those that only the new cluster has.
func (c *comparison) objects() (objects []*Object) {
	c.podBackends = sets.New[types.NamespacedName]()
	c.oldGatewayProblems, c.nextGatewayProblems = previewGateways(c.old), previewGateways(c.next)

	served := sets.KeySet(c.hub.byOrigin)
	for _, r := range slices.SortedFunc(maps.Keys(served.Union(c.requestsOfNewCluster())), compareRefs) {
		o := &Object{Kind: r.Kind, Namespace: r.Key.Namespace, Name: r.Key.Name, ServedBy: c.hub.servedBy(r)}
		objects = append(objects, o)

		switch {
		case !served.Has(r):
			o.changef("only the new cluster has it, so it is published for the first time")
		case r.Kind == gatewaygraph.KindService:
			c.compareService(o, r.Key)
		case !c.agent.ingress:
			o.blockf("the new cluster's agent serves only Services; set the Helm value ingress.enabled, or the agent's flag --ingress")
		case r.Kind == kindIngress:
			c.compareIngress(o, r.Key)
		default:
			c.compareGatewayObject(o, r)
		}
	}

	c.comparePrecedence(objects)
	return objects
}

// requestsOfNewCluster returns the objects that the new cluster's agent would serve.
func (c *comparison) requestsOfNewCluster() sets.Set[ref] {
	requests := sets.New[ref]()
	for key, s := range c.next.services {
		if _, isServed := c.agent.filter.Class(s); isServed {
			requests.Insert(ref{Kind: gatewaygraph.KindService, Key: key})
		}
	}
	if !c.agent.ingress {
		return requests
	}

	for key, ing := range c.next.ingresses {
		if _, isServed := c.next.classOf(ing); isServed {
			requests.Insert(ref{Kind: kindIngress, Key: key})
		}
	}
	for r := range c.next.gatewayObjects {
		if v1alpha1.OriginKind(r.Kind).RequestsLoadBalancing() && c.next.leadsToOwnGateway(r) {
			requests.Insert(r)
		}
	}
	return requests
}

func (o *Object) reportMissing() {
	o.missing = true
	o.blockf("the new cluster does not have it; create it")
}

// checkBackend reports a Service that could not answer in the new cluster, unless it cannot in the old one either.
// defaultType is the target type for a Service without the annotation.
func (c *comparison) checkBackend(o *Object, service types.NamespacedName, defaultType v1alpha1.TargetType) {
	s := c.next.services[service]
	switch {
	case c.next.canAnswer(service):
		if targets, _ := targettype.Of(s, defaultType, nil); targets == v1alpha1.TargetTypePod {
			c.podBackends.Insert(service)
		} else if len(c.next.endpoints[service]) > 0 {
			c.usesNodes = true
		}
	case c.old != nil && !c.old.canAnswer(service):
		o.idle = true
	case s == nil:
		o.blockf("the new cluster has no Service %s; create it", service)
	default:
		o.blockf("Service %s has no ready endpoint in the new cluster; check its Pods", service)
	}

	if c.old == nil || s == nil || c.old.services[service] == nil || o.Kind == gatewaygraph.KindService {
		return
	}
	for _, port := range c.old.services[service].Spec.Ports {
		if !hasPort(s, port) {
			o.blockf("Service %s lacks the port %d in the new cluster, or gives it another name", service, port.Port)
		}
	}
}

// checkData reports a Secret or ConfigMap that the new cluster lacks, or in which it has other data. Each cluster can
// have its own serving certificate.
func (c *comparison) checkData(o *Object, r ref, isServingCertificate bool) {
	next := c.next.readData(r)
	var old map[string]any
	if c.old != nil {
		old = c.old.readData(r)
		if old == nil {
			return
		}
	}

	switch {
	case next == nil:
		o.blockf("the new cluster has no %s; copy it from the old one", describe(r))
	case r.Kind == gatewaygraph.KindSecret && c.agent.secretNamespaces.Check(r.Key.Namespace) != nil:
		o.blockf("the new cluster's agent could not read %s; add its namespace to --secret-namespaces", describe(r))
	case old == nil || equality.Semantic.DeepEqual(old, next):
	case isServingCertificate:
		c.compareCertificates(o, r, old, next)
	default:
		o.blockf("%s has other data, so other clients may be admitted; copy it from the old cluster", describe(r))
	}
}

// checkClassRequest reports annotations that select another LoadBalancerClass, which may have other addresses.
func checkClassRequest(o *Object, old, next map[string]string) {
	if lbclass.RequestOf(old) != lbclass.RequestOf(next) {
		o.blockf("its annotations select another class or another MultiClusterService, so its address may change")
	}
}

// checkRestrictionKept is for an object that cannot be compared with the old cluster's. It reports if the hub restricts
// access to the object, and the new cluster does not.
func (c *comparison) checkRestrictionKept(o *Object, r ref, restrictsAccess bool) {
	isRestricted := func(rule v1alpha1.RouteRule) bool { return translate.Restricted(&rule) && !translate.RefusesAll(&rule) }
	hostIsRestricted := func(host v1alpha1.VirtualHost) bool { return slices.ContainsFunc(host.Rules, isRestricted) }

	for _, object := range c.hub.byOrigin[r] {
		var restricted bool
		switch object := object.(type) {
		case *v1alpha1.Route:
			restricted = slices.ContainsFunc(object.Spec.VirtualHosts, hostIsRestricted) || c.hub.classRestrictsSources(object)
		case *clusterv1.LoadBalancer:
			restricted = len(object.Spec.SourceRanges) > 0
		}
		if restricted && !restrictsAccess {
			o.blockf("access to it is restricted now, but not in the new cluster; add the restriction")
		}
	}
}

// differingFields returns the paths, which start with path, of the fields in which two decoded JSON values differ.
func differingFields(path string, old, next any) (fields []string) {
	if equality.Semantic.DeepEqual(old, next) {
		return nil
	}

	oldMap, oldIsMap := old.(map[string]any)
	nextMap, nextIsMap := next.(map[string]any)
	if oldIsMap && nextIsMap {
		for _, key := range sets.List(sets.KeySet(oldMap).Union(sets.KeySet(nextMap))) {
			fields = append(fields, differingFields(path+"."+key, oldMap[key], nextMap[key])...)
		}
		return fields
	}

	oldList, oldIsList := old.([]any)
	nextList, nextIsList := next.([]any)
	if oldIsList && nextIsList && len(oldList) == len(nextList) {
		for i := range oldList {
			fields = append(fields, differingFields(path+"["+strconv.Itoa(i)+"]", oldList[i], nextList[i])...)
		}
		return fields
	}
	return []string{path}
}

// differingAnnotations returns the sorted keys with one of the prefixes whose values differ.
func differingAnnotations(old, next map[string]string, prefixes ...string) []string {
	keys := sets.List(sets.KeySet(old).Union(sets.KeySet(next)))
	return slices.DeleteFunc(keys, func(key string) bool {
		matters := slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
		return !matters || old[key] == next[key]
	})
}

func listFields(fields []string) string { return diagnostic.List(fields, maxListedFields) }
