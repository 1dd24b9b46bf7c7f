package replace

// If two Ingresses or routes claim the same requests or the same setting of a host, the older one wins. A new cluster
// rarely gets its objects in the same order, so identical objects can behave differently there.

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/utils/ptr"
)

// hostClaim is a virtual host of the old cluster, with the precedence that its object has in the new one.
type hostClaim struct {
	object         *Object
	route          *v1alpha1.Route
	host           *v1alpha1.VirtualHost
	nextPrecedence string
}

// sharedHost identifies the virtual hosts that proxies merge.
type sharedHost struct {
	class, loadBalancer string
	listener            v1alpha1.ListenerReference
	hostname            string
}

// comparePrecedence blocks the objects that would lose requests or a setting of their host to another object.
func (c *comparison) comparePrecedence(objects []*Object) {
	for shared, claims := range c.hostClaims(objects) {
		for _, winner := range claims {
			for _, loser := range claims {
				isReversed := winner.route.Spec.Precedence < loser.route.Spec.Precedence && winner.nextPrecedence > loser.nextPrecedence
				if isReversed && winner.competesWith(loser) {
					winner.object.blockf("%s would override it for the host %q, because that is older in the new cluster; "+
						"delete that object there, and create it again", loser.object, shared.hostname)
				}
			}
		}
	}
	for _, o := range objects {
		slices.Sort(o.Blockers)
	}
}

// hostClaims returns the virtual hosts of the objects that both the hub and the new cluster have.
func (c *comparison) hostClaims(objects []*Object) map[sharedHost][]hostClaim {
	claims := map[sharedHost][]hostClaim{}
	for _, o := range objects {
		nextPrecedence := c.next.precedenceOf(o.ref())
		if nextPrecedence == "" || !o.isWithOldCluster() {
			continue
		}

		for _, route := range c.hub.routesOf(o.ref()) {
			for i := range route.Spec.VirtualHosts {
				host := &route.Spec.VirtualHosts[i]
				shared := sharedHost{class: route.Spec.ClassName, loadBalancer: route.Spec.LoadBalancer}
				shared.listener = ptr.Deref(host.Listener, v1alpha1.ListenerReference{})
				for _, name := range routespec.Hostnames(*host) {
					shared.hostname = name
					claims[shared] = append(claims[shared], hostClaim{object: o, route: route, host: host, nextPrecedence: nextPrecedence})
				}
			}
		}
	}
	return claims
}

// precedenceOf returns "" unless r is an Ingress or a Gateway API object of the cluster.
func (in *inventory) precedenceOf(r ref) string {
	if ing := in.ingresses[r.Key]; r.Kind == kindIngress && ing != nil {
		return routespec.Precedence(ing)
	}
	if o := in.gatewayObjects[r]; o != nil {
		return routespec.Precedence(o)
	}
	return ""
}

// competesWith reports whether the order of two claims for a host matters.
func (a hostClaim) competesWith(b hostClaim) bool {
	for i := range a.host.Rules {
		isRival := func(rule v1alpha1.RouteRule) bool { return areRivals(&a.host.Rules[i], &rule) }
		if slices.ContainsFunc(b.host.Rules, isRival) {
			return true
		}
	}

	havePassthrough := len(a.host.Passthrough) > 0 || len(b.host.Passthrough) > 0
	haveOtherCertificates := a.host.Certificate != "" && b.host.Certificate != "" && a.host.Certificate != b.host.Certificate &&
		a.host.CertificateIsFallback == b.host.CertificateIsFallback
	return havePassthrough || haveOtherCertificates ||
		areSetAndDiffer(a.route.Spec.ClientAuth, b.route.Spec.ClientAuth) || areSetAndDiffer(a.route.Spec.TLS, b.route.Spec.TLS)
}

// areRivals reports whether two rules match the same requests, and may answer them differently. A canary is no rival of
// its main rule.
func areRivals(a, b *v1alpha1.RouteRule) bool {
	equal := equality.Semantic.DeepEqual
	// Each Ingress of a class repeats the class's default backend. Other backend names mean something only in their Route.
	forwards := a.Backend != "" || len(a.Split) > 0
	if a.LastResort || b.LastResort || equal(a, b) && !forwards {
		return false
	}
	return a.Canary == b.Canary && a.Method == b.Method &&
		equal(a.Path, b.Path) && equal(a.Headers, b.Headers) && equal(a.QueryParams, b.QueryParams)
}

func areSetAndDiffer[T any](a, b *T) bool {
	return a != nil && b != nil && !equality.Semantic.DeepEqual(a, b)
}
