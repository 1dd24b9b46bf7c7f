package ingress

// The annotations auth-url and mirror-target name a host, and so does an ExternalName Service. This file
// finds the targets for such a host.

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/feedback"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// sharedSuffix is in the name of a companion Service that other namespaces use.
	sharedSuffix = "shared"
	// maxAuthority leaves room for a DNS name and a port.
	maxAuthority = 260
)

var serviceHostPattern = regexp.MustCompile(`^([a-z][a-z0-9-]*)\.([a-z0-9-]+)(\.svc(\.cluster\.local)?)?$`)

// urlServer is the server in the URL of an annotation.
type urlServer struct {
	host  string
	port  int32
	https bool
}

// parse returns false if authority is invalid. It leaves s unchanged for the host of the request.
func (s *urlServer) parse(scheme, authority string) bool {
	if requestHostPattern.MatchString(authority) {
		return true
	}
	parsed, err := url.Parse("//" + authority)
	if err != nil || scheme == "$scheme" || len(authority) > maxAuthority {
		return false
	}

	s.https = scheme == "https"
	defaultPort := "80"
	if s.https {
		defaultPort = "443"
	}
	port, err := strconv.ParseUint(cmp.Or(parsed.Port(), defaultPort), 10, 16)
	if err != nil || port == 0 {
		return false
	}

	s.port = int32(port)
	s.host = strings.TrimSuffix(strings.ToLower(parsed.Hostname()), ".")
	address, err := netip.ParseAddr(s.host)
	return (err == nil && address.Zone() == "") || isDNSName(s.host)
}

func (s *urlServer) protocol() v1alpha1.BackendProtocol {
	if s.https {
		return v1alpha1.BackendHTTPS
	}
	return v1alpha1.BackendHTTP
}

// refreshHostsLater requeues the Ingress, because no watch reports a change in DNS.
func (b *builder) refreshHostsLater() {
	b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, routing.HostRefresh)
}

// serviceNamedBy returns the Service that host may name, if any. certain is false for NAME.NAMESPACE,
// which can also be a public name.
func serviceNamedBy(host string) (key syncer.Key, certain bool) {
	parts := serviceHostPattern.FindStringSubmatch(host)
	if parts == nil {
		return syncer.Key{}, false
	}
	return syncer.Key{Namespace: parts[2], Name: parts[1]}, parts[3] != ""
}

// servedByIngress reports whether an Ingress of this cluster serves the authenticator at host. Any
// namespace can list a name, so the Ingress of another one counts only if DNS leads to it.
func (b *builder) servedByIngress(ctx context.Context, host string) (bool, error) {
	if _, certain := serviceNamedBy(host); certain {
		return false, nil
	}
	b.refreshHostsLater()
	listing, err := b.servedIngresses(ctx, client.MatchingFields{referenceIndex: hostReference(host)})
	if err != nil || len(listing) == 0 {
		return false, err
	}

	serving, err := arbiter{adapter: b.adapter}.servingNamespaces(ctx, host)
	if err != nil {
		return false, err
	}
	isOwn := func(ing *networkingv1.Ingress) bool { return ing.Namespace == b.key.Namespace }
	if slices.ContainsFunc(listing, isOwn) && (serving.Len() == 0 || serving.Has(b.key.Namespace)) {
		return true, nil
	}
	if key, _ := serviceNamedBy(host); key.Name != "" {
		svc, err := syncer.Get[*v1.Service](ctx, b.Tenant, key)
		if err != nil || svc != nil {
			return false, err
		}
	}

	answer := b.resolver.Lookup(ctx, b.key.Namespace, host)
	for _, ing := range listing {
		for _, address := range answer.Addresses {
			if slices.Contains(shownAddresses(ing), address.String()) {
				return true, nil
			}
		}
	}
	return false, nil
}

// checkOwnHosts warns about the hosts on which nothing can answer an auth-url with $host.
func (b *builder) checkOwnHosts(ctx context.Context) error {
	isOpen := func(ing *networkingv1.Ingress) bool {
		return annotationValue(ing, "auth-url") == "" && annotationValue(ing, "auth-type") == ""
	}
	for _, host := range ruleHosts(b.ingress) {
		listing, err := b.servedIngresses(ctx, client.MatchingFields{referenceIndex: hostReference(host)})
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(listing, isOpen) {
			b.refreshHostsLater()
			b.problems.add(feedback.ReasonInvalidBackend, "Requests for %s get status 500 because auth-url names that host, and no Ingress "+
				"serves it without authentication; add one for the path of the authenticator, or name its Service in auth-url", host)
		}
	}
	return nil
}

// resolveExternalName returns the backend for an ExternalName Service, which has no port if it cannot be used.
func (b *builder) resolveExternalName(
	ctx context.Context, name string, svc *v1.Service, ref networkingv1.ServiceBackendPort,
) (v1alpha1.RouteBackend, error) {
	number := ref.Number
	for _, port := range svc.Spec.Ports {
		if port.Port == ref.Number || (ref.Name != "" && port.Name == ref.Name) {
			number = cmp.Or(port.TargetPort.IntVal, port.Port)
		}
	}
	if number == 0 {
		b.problems.add(feedback.ReasonInvalidBackend, "Requests for Service %s get status 503 because the Service has no such port; use a port number", name)
		return v1alpha1.RouteBackend{}, nil
	}

	b.refreshHostsLater()
	backend, problem, err := b.resolveHost(ctx, name, strings.TrimSuffix(svc.Spec.ExternalName, "."), number)
	if problem != "" {
		b.problems.add(feedback.ReasonInvalidBackend, "Requests for Service %s get status 503 because %s", name, problem)
		return v1alpha1.RouteBackend{}, nil
	}
	return backend, err
}

// resolveHost returns the backend with the given name for a host, or else the cause and fix.
func (b *builder) resolveHost(ctx context.Context, name, host string, port int32) (_ v1alpha1.RouteBackend, problem string, _ error) {
	if key, certain := serviceNamedBy(host); key.Name != "" {
		svc, err := syncer.Get[*v1.Service](ctx, b.Tenant, key)
		if err != nil {
			return v1alpha1.RouteBackend{}, "", err
		}
		if svc != nil {
			return b.resolveNamedService(ctx, name, svc, port)
		}
		if certain {
			return v1alpha1.RouteBackend{}, fmt.Sprintf("Service %s does not exist; create it, or correct the name", key), nil
		}
	}

	targets, unusable, err := b.resolver.ResolveHost(ctx, routing.HostRequest{
		Host:      host,
		Namespace: b.key.Namespace,
		Origin:    routing.OriginOf(kindIngress, b.key),
		Groups:    b.groups,
		Purpose:   name,
	})
	if err != nil {
		return v1alpha1.RouteBackend{}, "", err
	}
	b.useTargets(targets)
	if unusable != nil {
		return v1alpha1.RouteBackend{}, unusable.Message, nil
	}
	targets.Backend.Port = port
	return targets.Backend, "", nil
}

// resolveNamedService is like resolveHost, for a Service in any namespace. Another namespace must consent,
// even for an authenticator, because the Ingress chooses the method, path and headers of its requests.
func (b *builder) resolveNamedService(
	ctx context.Context, name string, svc *v1.Service, number int32,
) (_ v1alpha1.RouteBackend, problem string, _ error) {
	key := client.ObjectKeyFromObject(svc)
	port, problem := findPort(svc, networkingv1.ServiceBackendPort{Number: number})
	if problem != "" {
		return v1alpha1.RouteBackend{}, fmt.Sprintf("it leads to Service %s, and %s", key, problem), nil
	}

	request := routing.Request{
		Service:    svc,
		Port:       port,
		TargetType: b.targetType(),
		Origin:     routing.OriginOf(kindIngress, b.key),
		Groups:     b.groups,
		Purpose:    " " + name,
		Suffix:     "ingress",
		Owner: metav1.OwnerReference{
			APIVersion: networkingv1.SchemeGroupVersion.String(),
			Kind:       kindIngress,
			Name:       b.ingress.Name,
			UID:        b.ingress.UID,
		},
	}
	if svc.Namespace != b.key.Namespace {
		if !consents([]*networkingv1.Ingress{{ObjectMeta: svc.ObjectMeta}}, b.key.Namespace) {
			return v1alpha1.RouteBackend{}, fmt.Sprintf("Service %s is in another namespace; add %s to its annotation %s",
				key, b.key.Namespace, v1alpha1.AnnotationSharingNamespaces), nil
		}
		// An owner must be in the namespace of the companion.
		request.Suffix = sharedSuffix
		request.User = b.key
		request.Owner = metav1.OwnerReference{APIVersion: "v1", Kind: kindService, Name: svc.Name, UID: svc.UID}
	}

	targets, err := b.resolver.Resolve(ctx, request)
	if err != nil {
		return v1alpha1.RouteBackend{}, "", err
	}
	b.useTargets(targets)

	if targets.Backend.Port == 0 {
		return v1alpha1.RouteBackend{}, fmt.Sprintf("Service %s has no usable targets; see the other events", key), nil
	}
	return targets.Backend, "", nil
}
