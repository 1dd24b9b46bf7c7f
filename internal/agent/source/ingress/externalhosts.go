package ingress

// The annotations auth-url and mirror-target name a host, and so does an ExternalName Service. This file
// finds the targets for such a host.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/ingresspatch"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// sharedSuffix is in the name of a companion Service that other namespaces use.
const sharedSuffix = "shared"

// refreshHostsLater requeues the Ingress, because no watch reports a change in DNS.
func (b *builder) refreshHostsLater() {
	b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, routing.HostRefresh)
}

// servedByIngress reports whether host, from the annotation auth-url, is served by an Ingress of the same
// class. Proxies then reach the authenticator through the rules of that Ingress. Any namespace can list a name
// and could approve all requests, so the Ingress of another one counts only if DNS leads to it.
func (b *builder) servedByIngress(ctx context.Context, host string) (bool, error) {
	if _, certain := ingressnginx.ServiceNamedBy(host); certain {
		return false, nil
	}
	b.refreshHostsLater()
	listing, err := b.classmates(ctx, client.MatchingFields{referenceIndex: hostReference(host)})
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
	if key, _ := ingressnginx.ServiceNamedBy(host); key.Name != "" {
		svc, err := syncer.Get[*v1.Service](ctx, b.Tenant, key)
		if err != nil || svc != nil {
			return false, err
		}
	}

	answer := b.resolver.Lookup(ctx, b.key.Namespace, host)
	for _, ing := range listing {
		for _, address := range answer.Addresses {
			if slices.Contains(ingresspatch.ShownAddresses(ing), address.String()) {
				return true, nil
			}
		}
	}
	return false, nil
}

// checkOwnHosts handles an auth-url with $host, which sends the authentication request to the same host as the
// client's request. It warns about the hosts on which every Ingress requires authentication, because nothing
// can answer that request there.
func (b *builder) checkOwnHosts(ctx context.Context) error {
	isOpen := func(ing *networkingv1.Ingress) bool {
		return ingressnginx.LacksAuthentication(ing, b.class.spec.NoAuthPaths)
	}
	for _, host := range ingressnginx.RuleHosts(b.ingress) {
		listing, err := b.classmates(ctx, client.MatchingFields{referenceIndex: hostReference(host)})
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(listing, isOpen) {
			b.refreshHostsLater()
			b.problems.Add(feedback.ReasonInvalidBackend, "Requests for %s get status 500 because auth-url names that host, and no Ingress "+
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
		b.problems.Add(feedback.ReasonInvalidBackend, "Requests for Service %s get status 503 because the Service has no such port; use a port number", name)
		return v1alpha1.RouteBackend{}, nil
	}

	b.refreshHostsLater()
	backend, problem, err := b.resolveHost(ctx, name, strings.TrimSuffix(svc.Spec.ExternalName, "."), number)
	if problem != "" {
		b.problems.Add(feedback.ReasonInvalidBackend, "Requests for Service %s get status 503 because %s", name, problem)
		return v1alpha1.RouteBackend{}, nil
	}
	return backend, err
}

// resolveHost returns the backend for a host that auth-url, mirror-target or an ExternalName Service names. A host
// that is the DNS name of a Service leads to that Service's targets, and any other host to its own addresses. If the
// host cannot be used, problem gives the cause and the fix.
func (b *builder) resolveHost(ctx context.Context, name, host string, port int32) (_ v1alpha1.RouteBackend, problem string, _ error) {
	if key, certain := ingressnginx.ServiceNamedBy(host); key.Name != "" {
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
		Port:      syncer.TargetPort{Number: port},
		Namespace: b.key.Namespace,
		Origin:    hubname.OriginFor(kindIngress, b.key),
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

	request := b.newRequest(svc, port)
	request.Purpose = " " + name
	// The cluster's administrator chooses the authenticator of a class, and an Ingress cannot change its settings.
	chosenByClass := name == ingressnginx.ClassBackend || name == ingressnginx.AuthBackend && ingressnginx.InheritsAuthenticator(b.ingress)
	if chosenByClass || svc.Namespace != b.key.Namespace {
		if !chosenByClass && !consents([]*networkingv1.Ingress{{ObjectMeta: svc.ObjectMeta}}, b.key.Namespace) {
			return v1alpha1.RouteBackend{}, fmt.Sprintf("Service %s is in another namespace; add %s to its annotation %s",
				key, b.key.Namespace, v1alpha1.AnnotationSharingNamespaces), nil
		}
		// An Ingress must not open a node port for a Service that is not its own.
		request.TargetType = b.class.targetType(b.Env)

		// An owner must be in the namespace of the companion.
		request.Suffix = sharedSuffix
		request.User = b.key
		if chosenByClass {
			request.User = classUser()
		}
		request.Owner = routing.OwnedByService(svc)
	}

	targets, err := b.resolve(ctx, name, request)
	if err != nil {
		return v1alpha1.RouteBackend{}, "", err
	}
	b.useTargets(targets)

	if targets.Backend.Port == 0 {
		return v1alpha1.RouteBackend{}, fmt.Sprintf("Service %s has no usable targets; see the other events", key), nil
	}
	return targets.Backend, "", nil
}
