package clusterendpoint

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	rules "fairlead.dev/fairlead/internal/model/capi/endpoint"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// The Services that ClusterEndpoints refer to are polled, because not all Services are watched.
// While a Service has no usable address, the interval grows from minServiceRetry to
// maxServiceRetry. Otherwise it is serviceResyncInterval.
const (
	minServiceRetry       = 5 * time.Second
	maxServiceRetry       = 30 * time.Second
	serviceResyncInterval = 2 * time.Minute
)

// serviceEndpoint is the result of resolving a ClusterEndpoint's spec.serviceRef.
type serviceEndpoint struct {
	rules.HostPort
	// note is a sentence for the condition message that says which Service the address comes from.
	note string
	// problem explains why the Service has no usable address, or is nil.
	problem *rules.Problem
	// since is when problem last changed.
	since time.Time
}

// serviceEndpoints maps ClusterEndpoint names to their resolved Services.
type serviceEndpoints map[string]serviceEndpoint

// resolveServices resolves the Service references of a Cluster's ClusterEndpoints, bypassing the
// cache.
func (r *Reconciler) resolveServices(ctx context.Context, cluster types.NamespacedName, all []clusterv1.ClusterEndpoint, currentEndpoint rules.HostPort) (serviceEndpoints, error) {
	out := serviceEndpoints{}
	for i := range all {
		e := &all[i]
		ref := e.Spec.ServiceRef
		if ref == nil || endpointInput(e).Generated {
			continue
		}
		s, resolved := &corev1.Service{}, serviceEndpoint{}
		switch err := r.Reader.Get(ctx, types.NamespacedName{Namespace: e.Namespace, Name: ref.Name}, s); {
		case apierrors.IsForbidden(err):
			resolved.problem = &rules.Problem{Reason: clusterv1.ReasonForbidden, Message: fmt.Sprintf("%s lacks permission to read Service %s: %s", r.Component.Name, ref.Name, r.Component.RBACFix)}
		case apierrors.IsNotFound(err):
			resolved.problem = &rules.Problem{Reason: clusterv1.ReasonServiceNotFound, Message: fmt.Sprintf("Service %s not found in this namespace: create it, or correct spec.serviceRef", ref.Name)}
		case err != nil:
			return nil, fmt.Errorf("reading Service %s/%s of ClusterEndpoint %s: %w", e.Namespace, ref.Name, e.Name, err)
		default:
			resolved = resolveService(s, ref, currentEndpoint)
		}
		out[e.Name] = resolved
	}
	r.recordResolved(cluster, out)
	return out, nil
}

// recordResolved stores a Cluster's resolved Service references for the next reconcile. If a Service has the
// same problem as before, it preserves the time at which the problem was first seen. requeueAfter uses that
// time to poll less often for a problem that persists.
func (r *Reconciler) recordResolved(cluster types.NamespacedName, all serviceEndpoints) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.lastResolved[cluster]
	for name, resolved := range all {
		was, ok := before[name]
		resolved.since = time.Now()
		if ok && reflect.DeepEqual(was.problem, resolved.problem) {
			resolved.since = was.since
		}
		all[name] = resolved
	}
	delete(r.lastResolved, cluster)
	if len(all) > 0 {
		r.lastResolved[cluster] = all
	}
}

// endpointInput returns e with the host and port of its Service filled in, if it refers to one.
func (s serviceEndpoints) endpointInput(e *clusterv1.ClusterEndpoint) rules.ClusterEndpoint {
	out := endpointInput(e)
	if at, ok := s[e.Name]; ok {
		out.HostPort, out.ServiceProblem = at.HostPort, at.problem
	}
	return out
}

// requeueAfter returns the shorter of d and the delay until the next Service poll. Zero means no
// requeue.
func (s serviceEndpoints) requeueAfter(d time.Duration) time.Duration {
	for _, at := range s {
		next := serviceResyncInterval
		if at.problem != nil {
			next = min(max(time.Since(at.since)/4, minServiceRetry), maxServiceRetry)
		}
		if d == 0 || next < d {
			d = next
		}
	}
	return d
}

// resolveService returns a Service's host and port. If the Service has several addresses, it picks
// the one that the Cluster already uses, or else the first. Hostnames are preferred to their IP
// addresses, because a kubeconfig with a hostname keeps working when the IP address changes.
func resolveService(s *corev1.Service, ref *clusterv1.ServiceReference, currentEndpoint rules.HostPort) serviceEndpoint {
	hosts, problem := hostsOf(s)
	if problem != nil && problem.Reason != clusterv1.ReasonServicePending {
		return serviceEndpoint{problem: problem}
	}
	port, wrong := portOf(s, ref.Port)
	problem = cmp.Or(wrong, problem)
	if problem != nil {
		return serviceEndpoint{problem: problem}
	}
	at := slices.IndexFunc(hosts, func(h string) bool { return currentEndpoint.Equivalent(rules.HostPort{Host: h, Port: port}) })
	out := serviceEndpoint{HostPort: rules.HostPort{Host: hosts[max(at, 0)], Port: port}}
	if s.Spec.Type != corev1.ServiceTypeLoadBalancer {
		out.note = fmt.Sprintf("%s is the cluster IP of Service %s and is not reachable from outside this cluster.", out.HostPort, s.Name)
	} else {
		out.note = fmt.Sprintf("%s is the load balancer address of Service %s.", out.HostPort, s.Name)
	}
	return out
}

// hostsOf returns a Service's hostnames and IP addresses, or the reason why it has none. They are the
// candidates for a Cluster's control plane endpoint if its ClusterEndpoint has spec.serviceRef.
func hostsOf(s *corev1.Service) (out []string, problem *rules.Problem) {
	no := func(reason, format string, args ...any) *rules.Problem {
		return &rules.Problem{Reason: reason, Message: fmt.Sprintf("Service %s ", s.Name) + fmt.Sprintf(format, args...)}
	}
	const fix = "use a Service of type LoadBalancer, or replace spec.serviceRef with spec.host and spec.port"
	switch {
	case s.DeletionTimestamp != nil:
		return nil, no(clusterv1.ReasonServiceNotFound, "is being deleted: recreate it, or change spec.serviceRef")
	case s.Spec.Type == corev1.ServiceTypeLoadBalancer:
		for _, i := range s.Status.LoadBalancer.Ingress {
			out = append(out, slices.DeleteFunc([]string{i.Hostname, i.IP}, func(h string) bool { return h == "" })...)
		}
		if len(out) == 0 {
			provider := "the cluster's load balancer controller"
			if c := s.Spec.LoadBalancerClass; c != nil {
				provider = "the controller for loadBalancerClass " + *c
			}
			problem = no(clusterv1.ReasonServicePending, "has no address in status.loadBalancer.ingress yet: wait for %s, or check the Service's events", provider)
		}
		return out, problem
	case s.Spec.Type == corev1.ServiceTypeNodePort:
		return nil, no(clusterv1.ReasonServiceNotSupported, "is of type NodePort and has no single external address: %s", fix)
	case s.Spec.Type == corev1.ServiceTypeExternalName:
		return nil, no(clusterv1.ReasonServiceNotSupported, "is an ExternalName alias for %s: set spec.host to that DNS name, set spec.port, and remove spec.serviceRef", s.Spec.ExternalName)
	case s.Spec.ClusterIP == corev1.ClusterIPNone:
		return nil, no(clusterv1.ReasonServiceNotSupported, "is headless and has no cluster IP: %s", fix)
	case s.Spec.ClusterIP == "":
		return nil, no(clusterv1.ReasonServicePending, "has no cluster IP yet: wait for the API server to allocate one")
	case len(s.Spec.ClusterIPs) == 0:
		return []string{s.Spec.ClusterIP}, nil
	}
	return s.Spec.ClusterIPs, nil
}

// maxListedPorts limits the number of Service ports in a message.
const maxListedPorts = 8

// portOf returns the number of the requested TCP port. If none is requested, the Service must have
// exactly one.
func portOf(s *corev1.Service, requested *intstr.IntOrString) (int32, *rules.Problem) {
	tcp := slices.DeleteFunc(slices.Clone(s.Spec.Ports), func(p corev1.ServicePort) bool {
		return p.Protocol != corev1.ProtocolTCP && p.Protocol != ""
	})
	var available []string
	for _, p := range tcp {
		if requested != nil && (requested.Type == intstr.String && p.Name == requested.StrVal || requested.Type == intstr.Int && p.Port == requested.IntVal) {
			return p.Port, nil
		}
		available = append(available, strings.TrimSpace(p.Name+" "+strconv.Itoa(int(p.Port))))
	}
	if len(available) > maxListedPorts {
		available = append(available[:maxListedPorts], "…")
	}
	switch all := strings.Join(available, ", "); {
	case len(tcp) == 0:
		return 0, &rules.Problem{Reason: clusterv1.ReasonServicePortNotFound, Message: fmt.Sprintf("Service %s has no TCP port: add one, or refer to another Service in spec.serviceRef", s.Name)}
	case requested != nil && requested.Type == intstr.String:
		return 0, &rules.Problem{Reason: clusterv1.ReasonServicePortNotFound, Message: fmt.Sprintf("Service %s has no TCP port named %q: set spec.serviceRef.port to a port name, or to a number without quotes (available: %s)", s.Name, requested.StrVal, all)}
	case requested != nil:
		return 0, &rules.Problem{Reason: clusterv1.ReasonServicePortNotFound, Message: fmt.Sprintf("Service %s has no TCP port %d: correct spec.serviceRef.port (available: %s)", s.Name, requested.IntVal, all)}
	case len(tcp) > 1:
		return 0, &rules.Problem{Reason: clusterv1.ReasonServicePortNotFound, Message: fmt.Sprintf("Service %s has several TCP ports: select one in spec.serviceRef.port (available: %s)", s.Name, all)}
	}
	return tcp[0].Port, nil
}
