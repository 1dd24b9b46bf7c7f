package noisy

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/poll"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const pollInterval = 50 * time.Millisecond

// SubmitOversized creates the objects that would exhaust Envoy or the agent, and returns an error unless
// each is rejected.
func (t *Tenant) SubmitOversized(ctx context.Context) error {
	for name, hosts := range map[string][]v1alpha1.VirtualHost{
		"inherited-rules":   t.inheritedRules(768),
		"slow-expressions":  t.slowExpressions("slow", 16, 400),
		"repeating-rewrite": t.repeatingRewrite("repeat", 511),
	} {
		served, err := t.submit(ctx, name, hosts)
		if err != nil {
			return err
		}
		if served {
			return fmt.Errorf("the Route %s is served", name)
		}
	}
	return t.submitWideIngress(ctx)
}

// RejectedRequests returns the requests that would be worst for the Routes of SubmitOversized.
func (t *Tenant) RejectedRequests() []Request {
	return []Request{
		{Description: "slow expressions", Host: t.hostname("slow"), Path: randomPath("/", 55_000)},
		{Description: "a repeating rewrite", Host: t.hostname("repeat"), Path: randomPath("/z", 55_000)},
	}
}

// randomPath returns a source of paths whose letters keep RE2 from reusing the states of its automaton.
func randomPath(prefix string, length int) func() string {
	return func() string {
		path := []byte(prefix)
		for len(path) < length {
			path = append(path, "ab"[rand.IntN(2)])
		}
		return string(path)
	}
}

// ServeCostliest creates the slowest expression and the largest rewrite that are accepted. It returns
// the worst request for each.
func (t *Tenant) ServeCostliest(ctx context.Context) ([]Request, error) {
	repetitions, err := t.serveLargest(ctx, "expression", 400, func(size int) []v1alpha1.VirtualHost {
		return t.slowExpressions("expression", 1, size)
	})
	if err != nil {
		return nil, err
	}
	references, err := t.serveLargest(ctx, "rewrite", 64, func(size int) []v1alpha1.VirtualHost {
		return t.repeatingRewrite("rewrite", size)
	})
	if err != nil {
		return nil, err
	}

	return []Request{
		{
			Description: fmt.Sprintf("an expression with %d repetitions", repetitions),
			Host:        t.hostname("expression"),
			Path:        randomPath("/", lb.MaxPathBytes),
		},
		{
			Description: fmt.Sprintf("a rewrite with %d references", references),
			Host:        t.hostname("rewrite"),
			Path:        randomPath("/z", lb.MaxPathBytes),
		},
	}, nil
}

// serveLargest finds the largest size below tooLarge whose hosts are accepted, and leaves them served.
func (t *Tenant) serveLargest(ctx context.Context, name string, tooLarge int, hosts func(int) []v1alpha1.VirtualHost) (int, error) {
	accepted := 1
	for tooLarge-accepted > 1 {
		size := (accepted + tooLarge) / 2
		served, err := t.submit(ctx, name, hosts(size))
		if err != nil {
			return 0, err
		}
		if served {
			accepted = size
		} else {
			tooLarge = size
		}
	}

	served, err := t.submit(ctx, name, hosts(accepted))
	if err == nil && !served {
		err = fmt.Errorf("the Route %s is not served with size %d", name, accepted)
	}
	return accepted, err
}

// hostname returns a sibling of t.Hostname.
func (t *Tenant) hostname(label string) string {
	_, domain, _ := strings.Cut(t.Hostname, ".")
	return label + "." + domain
}

func rule(pathType v1alpha1.PathType, path string) v1alpha1.RouteRule {
	return v1alpha1.RouteRule{Path: &v1alpha1.PathMatch{Type: pathType, Value: path}, Backend: "app"}
}

// inheritedRules returns a wildcard with many rules, and hosts that each get a copy of them.
func (t *Tenant) inheritedRules(count int) []v1alpha1.VirtualHost {
	wildcard := v1alpha1.VirtualHost{Hostnames: []string{t.hostname("*")}}
	for i := range 256 {
		wildcard.Rules = append(wildcard.Rules, rule("Exact", fmt.Sprint("/", i)))
	}
	var names []string
	for i := range count {
		names = append(names, t.hostname(fmt.Sprint("h", i)))
	}

	hosts := []v1alpha1.VirtualHost{wildcard}
	for chunk := range slices.Chunk(names, 16) {
		hosts = append(hosts, v1alpha1.VirtualHost{Hostnames: chunk})
	}
	return hosts
}

func (t *Tenant) slowExpressions(label string, count, repetitions int) []v1alpha1.VirtualHost {
	host := v1alpha1.VirtualHost{Hostnames: []string{t.hostname(label)}}
	for i := range count {
		host.Rules = append(host.Rules, rule("RegularExpression", fmt.Sprintf("/[ab]*a[ab]{%d}c%d", repetitions, i)))
	}
	return []v1alpha1.VirtualHost{host}
}

func (t *Tenant) repeatingRewrite(label string, references int) []v1alpha1.VirtualHost {
	rewrite := rule("RegularExpression", "/(z.*)")
	rewrite.RewritePath = "/" + strings.Repeat("$1", references)
	return []v1alpha1.VirtualHost{{Hostnames: []string{t.hostname(label)}, Rules: []v1alpha1.RouteRule{rewrite}}}
}

// submit writes a Route to the hub, as a hostile agent would, and reports whether all of it is served.
func (t *Tenant) submit(ctx context.Context, name string, hosts []v1alpha1.VirtualHost) (served bool, err error) {
	list := &v1alpha1.RouteList{}
	if err := t.Hub.API.List(ctx, list, client.InNamespace(t.Name())); err != nil {
		return false, err
	}
	withBackend := slices.IndexFunc(list.Items, func(r v1alpha1.Route) bool { return len(r.Spec.Backends) > 0 })
	if withBackend < 0 {
		return false, errors.New("the noisy tenant has no Route whose class and backend it can copy")
	}
	model := list.Items[withBackend].Spec
	backend := model.Backends[0]
	backend.Name = "app"

	route := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{Namespace: t.Name(), Name: name}}
	if err := client.IgnoreNotFound(t.Hub.API.Delete(ctx, route)); err != nil {
		return false, err
	}
	route.Spec = v1alpha1.RouteSpec{ClassName: model.ClassName, VirtualHosts: hosts, Backends: []v1alpha1.RouteBackend{backend}}
	if err := t.Hub.API.Create(ctx, route); err != nil {
		return false, err
	}

	err = poll.Until(ctx, pollInterval, "the status of Route "+name, func(ctx context.Context) error {
		if err := t.Hub.API.Get(ctx, client.ObjectKeyFromObject(route), route); err != nil {
			return err
		}
		programmed := meta.FindStatusCondition(route.Status.Conditions, clusterv1.ConditionProgrammed)
		if programmed == nil || clusterv1.IsTransient(programmed.Reason) {
			return fmt.Errorf("got the conditions %v", route.Status.Conditions)
		}
		served = programmed.Status == metav1.ConditionTrue && !meta.IsStatusConditionTrue(route.Status.Conditions, clusterv1.ConditionDegraded)
		return nil
	})
	return served, err
}

// submitWideIngress creates a small Ingress whose Route would repeat its annotations for each host and
// path, waits for the agent's warning, and deletes the Ingress.
func (t *Tenant) submitWideIngress(ctx context.Context) error {
	var origins, hosts []string
	var paths []networkingv1.HTTPIngressPath
	backend := &networkingv1.IngressServiceBackend{Name: "shop", Port: networkingv1.ServiceBackendPort{Number: 80}}
	for i := range 64 {
		origins = append(origins, fmt.Sprintf("https://%d%s", i, strings.Repeat("a", 220)))
		hosts = append(hosts, t.hostname(fmt.Sprint("left", i)), t.hostname(fmt.Sprint("right", i)))
		paths = append(paths, networkingv1.HTTPIngressPath{
			Path:     fmt.Sprint("/", i),
			PathType: new(networkingv1.PathTypeExact),
			Backend:  networkingv1.IngressBackend{Service: backend},
		})
	}
	ingress := &networkingv1.Ingress{
		ObjectMeta: metav1.ObjectMeta{Namespace: v1.NamespaceDefault, GenerateName: "wide-", Annotations: map[string]string{
			"nginx.ingress.kubernetes.io/enable-cors":       "true",
			"nginx.ingress.kubernetes.io/cors-allow-origin": strings.Join(origins, ","),
		}},
		Spec: networkingv1.IngressSpec{
			IngressClassName: new("fairlead"),
			TLS:              []networkingv1.IngressTLS{{Hosts: hosts}},
			Rules: []networkingv1.IngressRule{{
				IngressRuleValue: networkingv1.IngressRuleValue{HTTP: &networkingv1.HTTPIngressRuleValue{Paths: paths}},
			}},
		},
	}
	if err := t.API.Create(ctx, ingress); err != nil {
		return err
	}

	err := poll.Until(ctx, pollInterval, "a warning about the wide Ingress", func(ctx context.Context) error {
		events := &v1.EventList{}
		about := client.MatchingFields{"involvedObject.uid": string(ingress.UID), "type": v1.EventTypeWarning}
		if err := t.API.List(ctx, events, client.InNamespace(ingress.Namespace), about); err != nil {
			return err
		}
		if len(events.Items) == 0 {
			return errors.New("there is none")
		}
		return nil
	})
	return errors.Join(err, t.API.Delete(ctx, ingress))
}
