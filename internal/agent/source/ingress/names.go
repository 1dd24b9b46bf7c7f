package ingress

import (
	"cmp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	annotationLegacyClass = "kubernetes.io/ingress.class"
	annotationAuthURL     = ingressnginx.Prefix + "auth-url"

	kindConfigMap = "ConfigMap"
	kindIngress   = "Ingress"
	kindSecret    = "Secret"
	kindService   = "Service"
)

// LoadBalancerName returns the name of a LoadBalancer for Ingresses, given the name in its origin.
func LoadBalancerName(origin string) string {
	if class, ingressClassName, found := strings.Cut(origin, "/"); found {
		return hubname.Unique("ingress-"+ingressClassName, class)
	}
	name := "ingress-" + origin
	if len(name) > validation.DNS1123LabelMaxLength {
		return hubname.Hashed(name)
	}
	return name
}

func ingressOf(o metav1.Object) (syncer.Key, bool) { return hubname.OriginKey(kindIngress, o) }

// sharedOrigins returns the origins of the hub objects that the Route of main, or of one of its canaries, may refer
// to: main's TargetGroups, the LoadBalancer, and the copies of Secrets. syncer.Writer checks references against them,
// because names in the hub can collide.
func (c *ingressClass) sharedOrigins(main *networkingv1.Ingress, class string) []string {
	origins := []string{
		hubname.OriginFor(kindIngress, client.ObjectKeyFromObject(main)),
		c.origin(class).String(),
	}
	for _, secret := range ingressnginx.SecretsOf(main) {
		origins = append(origins, hubname.OriginFor(kindSecret, secret))
	}
	if secret, ok := c.defaultCertificate(); ok {
		origins = append(origins, hubname.OriginFor(kindSecret, secret))
	}
	return origins
}

func byAge(a, b *networkingv1.Ingress) int {
	return cmp.Compare(routespec.Precedence(a), routespec.Precedence(b))
}

// generatedHostname returns the DNS name that Fairlead gives ing under the cluster's domain, or "". That is
// NAME.DOMAIN, or a name with a hash if an older Ingress among namesakes, the served Ingresses with the same
// name, has taken it. A name with a hash is kept while route has it, because clients depend on it.
func generatedHostname(ing *networkingv1.Ingress, domain string, namesakes []*networkingv1.Ingress, route *v1alpha1.Route) string {
	plain := ing.Name + "." + domain
	hashed := hashedHostname(ing, domain)

	plainIsTaken := slices.ContainsFunc(namesakes, func(other *networkingv1.Ingress) bool { return byAge(other, ing) < 0 })
	hashedIsInUse := slices.Contains(hostnames(route), hashed)

	if routespec.IsDNSName(plain) && !plainIsTaken && !hashedIsInUse {
		return plain
	}
	return hashed
}

// hashedHostname returns the name of ing under domain that no namesake has, or "".
func hashedHostname(ing *networkingv1.Ingress, domain string) string {
	hashed := strings.ReplaceAll(hubname.IngressRoute(client.ObjectKeyFromObject(ing)), ".", "-") + "." + domain
	if !routespec.IsDNSName(hashed) {
		return ""
	}
	return hashed
}

// hostnames returns the hostnames of route, which may be nil.
func hostnames(route *v1alpha1.Route) []string {
	if route == nil {
		return nil
	}

	var names []string
	for _, host := range route.Spec.VirtualHosts {
		names = append(names, host.Hostnames...)
	}
	return names
}
