//go:build long

package upgrade

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/envoytest"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/traffic"
	gocmp "github.com/google/go-cmp/cmp"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// httpsRate and httpsHeld are the requests per second and the number of WebSockets through Envoy.
	httpsRate = 60
	httpsHeld = 50
	// restrictedRate is the rate of the requests that must all be refused.
	restrictedRate = 20
)

// everyOrder switches each component once from each of the eight combinations of versions. It therefore has every
// step of all six orders of an upgrade, and of all six orders of a rollback. It ends where it started.
var everyOrder = []component{
	manager, agent, proxies, manager, agent, proxies,
	agent, proxies, manager, agent, proxies, manager,
	proxies, manager, agent, proxies, manager, manager,
	agent, proxies, manager, agent, proxies, agent,
}

func TestEveryOrderHasAllSteps(t *testing.T) {
	isNew, steps := map[component]bool{}, map[string]bool{}
	for _, c := range everyOrder {
		steps[fmt.Sprint(isNew[manager], isNew[agent], isNew[proxies], c)] = true
		isNew[c] = !isNew[c]
	}
	if len(steps) != 8*3 || isNew[manager] || isNew[agent] || isNew[proxies] {
		t.Errorf("got %d different steps and the final state %v, want 24 and all components rolled back", len(steps), isNew)
	}
}

// nextFixture has a second tenant, whose Tenant gets the restriction of the next version.
type nextFixture struct {
	*fixture
	versions         map[component]string
	restricted       *fleet.Tenant
	openIngress      fleet.Ingress
	protectedIngress fleet.Ingress
}

// TestUpgradeToNextVersion upgrades the working tree to a version with new API fields, and rolls it back. The first
// tenant edits nothing, and must lose no request. The second must serve none while it has the new restriction.
func TestUpgradeToNextVersion(t *testing.T) {
	ctx := t.Context()
	s := startBeforeNextVersion(t)
	before, err := s.hubObjects(ctx)
	kubetest.Must(t, err)
	kubetest.Must(t, s.installNextCRDs(ctx))

	s.expectNoDisruption(func(ctx context.Context) error {
		if err := s.switchVersions(ctx, manager, agent, proxies); err != nil {
			return err
		}
		if err := s.waitForNextFields(ctx); err != nil {
			return err
		}
		if err := s.patchClasses(ctx, `{"spec": {"nextSetting": true}}`); err != nil {
			return err
		}
		if err := s.whileRestricted(ctx, func() error { return s.switchVersions(ctx, everyOrder...) }); err != nil {
			return err
		}
		if err := s.patchClasses(ctx, `{"spec": {"nextSetting": null}}`); err != nil {
			return err
		}
		if err := s.checkCheckpointAfterRollback(ctx); err != nil {
			return err
		}
		return s.switchVersions(ctx, manager, agent)
	})

	kubetest.Must(t, s.poll(ctx, "the hub's objects to be as before the upgrade", func(ctx context.Context) error {
		after, err := s.hubObjects(ctx)
		if difference := gocmp.Diff(before, after); err == nil && difference != "" {
			return fmt.Errorf("they differ (-before +after):\n%s", difference)
		}
		return err
	}))
	s.testDisruptionIsDetected()
}

func startBeforeNextVersion(t *testing.T) *nextFixture {
	t.Helper()
	s := &nextFixture{fixture: &fixture{t: t, dataplane: "nftables"}}
	s.oldBinary, s.newBinary = kubetest.Build(t, "cmd/fairlead"), buildNextVersion(t)
	s.versions = map[component]string{manager: s.oldBinary, agent: s.oldBinary, proxies: s.oldBinary}
	s.startFleet(s.oldBinary, 2)
	envoytest.Start(t, s.Fleet, envoytest.Options{})
	s.serveExamples()

	var err error
	s.openIngress, err = s.ServeIngress(t.Context(), s.tenant)
	kubetest.Must(t, err)
	s.restricted = s.Tenants[1]
	s.protectedIngress, err = s.ServeIngress(t.Context(), s.restricted)
	kubetest.Must(t, err)
	return s
}

// expectNoDisruption measures the first tenant's Service and its two HTTPS Ingresses while event runs.
func (s *nextFixture) expectNoDisruption(event func(context.Context) error) {
	https := traffic.NewGenerator()
	defer https.Stop()
	https.Add(s.t.Context(), traffic.Service{
		Name:   "Ingress shop",
		Rate:   httpsRate,
		Held:   httpsHeld,
		Allow:  s.tenant.Pods.Allow("shop"),
		Routes: s.openIngress.Routes,
	})

	var reports []traffic.Report
	s.ingress.ExpectNoDisruption(s.t, func() {
		service := s.measure(func(ctx context.Context) (err error) {
			reports, err = https.Measure(ctx, event)
			return err
		})
		s.t.Log(reports[0].String())
		reports = append(reports, service)
	})

	for _, r := range reports {
		if problem := r.CheckFailures(); problem != "" {
			s.t.Error(problem)
		}
	}
	if service := reports[1]; service.Sent < minRequests || service.Held != heldConns || reports[0].Held != httpsHeld {
		s.t.Errorf("measured only %d requests, %d connections and %d WebSockets", service.Sent, service.Held, reports[0].Held)
	}
}

// switchVersions changes one component after the other to its other version, and checks each combination.
func (s *nextFixture) switchVersions(ctx context.Context, order ...component) error {
	for _, c := range order {
		if err := s.step(ctx, s.versions, c); err != nil {
			return err
		}
		if err := s.poll(ctx, "the restriction's status", s.checkRestrictionStatus); err != nil {
			return fmt.Errorf("after changing %s: %w", c, err)
		}
	}
	return nil
}

// waitForNextFields shows that the next version writes what the old one does not know.
func (s *nextFixture) waitForNextFields(ctx context.Context) error {
	return s.poll(ctx, "the fields of the next version", func(ctx context.Context) error {
		objects, err := s.hubObjects(ctx)
		for name, text := range objects {
			kind, _, _ := strings.Cut(name, " ")
			isOfAgent := strings.Contains(name, " "+s.tenant.Name()+"/")
			if isOfAgent && !strings.Contains(text, `"nextDefault": true`) || kind == "Route" && !strings.Contains(text, "nextStatus") {
				return fmt.Errorf("%s lacks them: %s", name, text)
			}
		}
		return err
	})
}

func (s *nextFixture) patchClasses(ctx context.Context, patch string) error {
	classes := &v1alpha1.LoadBalancerClassList{}
	if err := s.Hub.API.List(ctx, classes); err != nil {
		return err
	}
	for _, class := range classes.Items {
		if err := s.Hub.API.Patch(ctx, &class, client.RawPatch(types.MergePatchType, []byte(patch)), client.FieldValidation("Strict")); err != nil {
			return err
		}
	}
	return nil
}

// whileRestricted gives the second Tenant the new restriction, and checks that its Ingress serves no request until
// event has returned. It then lifts the restriction.
func (s *nextFixture) whileRestricted(ctx context.Context, event func() error) error {
	if err := s.setRestriction(ctx, true); err != nil {
		return err
	}

	requests := traffic.NewGenerator()
	defer requests.Stop()
	requests.Add(ctx, traffic.Service{Name: "restricted Ingress", Rate: restrictedRate, Routes: s.protectedIngress.Routes})
	reports, err := requests.Measure(ctx, func(context.Context) error { return event() })
	if err != nil {
		return err
	}
	s.t.Logf("the restriction refused %d of %d requests", reports[0].Failed, reports[0].Sent)
	if r := reports[0]; r.Sent == 0 || r.Failed != r.Sent {
		return fmt.Errorf("the restricted Ingress served %d of %d requests", r.Sent-r.Failed, r.Sent)
	}
	return s.setRestriction(ctx, false)
}

// setRestriction waits until all proxies follow the change. All components must have the next version.
func (s *nextFixture) setRestriction(ctx context.Context, isRestricted bool) error {
	value := "null"
	if isRestricted {
		value = "true"
	}
	patch := client.RawPatch(types.MergePatchType, fmt.Appendf(nil, `{"spec": {"nextRestriction": %s}}`, value))
	if err := s.Hub.API.Patch(ctx, &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: s.restricted.Name()}}, patch); err != nil {
		return err
	}

	return s.poll(ctx, "the proxies to follow the restriction", func(ctx context.Context) error {
		for _, route := range s.protectedIngress.Routes {
			_, err := route.Request(ctx, "/")
			if !isRestricted && err != nil {
				return err
			}
			if isRestricted && (err == nil || !strings.Contains(err.Error(), "403")) {
				return fmt.Errorf("got %w, want status 403", orAnswered(err))
			}
		}
		return nil
	})
}

// checkRestrictionStatus returns an error unless the second tenant's Route names a component that is too old for
// the restriction, or is programmed if none is. The Tenant must name such a manager or agent too.
func (s *nextFixture) checkRestrictionStatus(ctx context.Context) error {
	tenant := &unstructured.Unstructured{}
	tenant.SetGroupVersionKind(v1alpha1.GroupVersion.WithKind("Tenant"))
	typedTenant, routes := &v1alpha1.Tenant{}, &v1alpha1.RouteList{}
	key := client.ObjectKey{Name: s.restricted.Name()}
	err := errors.Join(
		s.Hub.API.Get(ctx, key, tenant),
		s.Hub.API.Get(ctx, key, typedTenant),
		s.Hub.API.List(ctx, routes, client.InNamespace(s.restricted.Name())),
	)
	if err != nil || len(routes.Items) != 1 {
		return errors.Join(err, fmt.Errorf("got %d Routes, want 1", len(routes.Items)))
	}
	isRestricted, _, _ := unstructured.NestedBool(tenant.Object, "spec", "nextRestriction")
	route := routes.Items[0].Status.Conditions

	switch {
	case isRestricted && s.versions[manager] == s.oldBinary:
		return errors.Join(
			checkMessage(route, clusterv1.ConditionProgrammed, "The manager refuses the traffic"),
			checkMessage(typedTenant.Status.Conditions, clusterv1.ConditionDegraded, "Upgrade the manager"),
		)
	case isRestricted && s.versions[agent] == s.oldBinary:
		return errors.Join(
			checkMessage(route, clusterv1.ConditionProgrammed, "the agent's version lacks spec.nextRestriction"),
			checkMessage(typedTenant.Status.Conditions, clusterv1.ConditionDegraded, "Upgrade the agent"),
		)
	case isRestricted && s.versions[proxies] == s.oldBinary:
		return checkMessage(route, clusterv1.ConditionProgrammed, "edge-1 refuses the traffic")
	case meta.IsStatusConditionTrue(typedTenant.Status.Conditions, clusterv1.ConditionDegraded):
		return fmt.Errorf("the Tenant is degraded: %+v", typedTenant.Status.Conditions)
	}
	return kubetest.CheckCondition(route, clusterv1.ConditionProgrammed, metav1.ConditionTrue, clusterv1.ReasonProgrammed)
}

func checkMessage(conditions []metav1.Condition, conditionType, text string) error {
	c := meta.FindStatusCondition(conditions, conditionType)
	if c == nil || c.Reason != clusterv1.ReasonNotSupported || !strings.Contains(c.Message, text) {
		return fmt.Errorf("got the condition %+v, want %s with the reason NotSupported and the text %q", c, conditionType, text)
	}
	return nil
}

// checkCheckpointAfterRollback rolls the proxies back while they cannot reach the hub. They must then serve the
// next version's checkpoint, which has its defaults.
func (s *nextFixture) checkCheckpointAfterRollback(ctx context.Context) error {
	const offline = 3 * time.Second
	for _, p := range s.Proxies {
		o, err := s.getProxy(ctx, p)
		if err != nil {
			return err
		}

		p.Partition()
		err = p.Replace(ctx, s.oldBinary)
		time.Sleep(offline) // The measurement notices if the proxy refuses traffic meanwhile.
		p.Reconnect()
		if err := errors.Join(err, s.waitForNewInstance(ctx, p, o.Status.InstanceID)); err != nil {
			return err
		}
	}
	s.versions[proxies] = s.oldBinary
	return nil
}

// hubObjects returns the annotations and the spec of the objects that decide about traffic, and the fields of their
// status that belong to the next version. The keys are like "Route prod/shop".
func (s *nextFixture) hubObjects(ctx context.Context) (map[string]string, error) {
	kinds := []schema.GroupVersionKind{
		clusterv1.GroupVersion.WithKind("LoadBalancer"),
		v1alpha1.GroupVersion.WithKind("Route"),
		v1alpha1.GroupVersion.WithKind("TargetGroup"),
		v1alpha1.GroupVersion.WithKind("Tenant"),
		v1alpha1.GroupVersion.WithKind("LoadBalancerClass"),
	}

	objects := map[string]string{}
	for _, kind := range kinds {
		list := &unstructured.UnstructuredList{}
		list.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
		if err := s.Hub.API.List(ctx, list); err != nil {
			return nil, err
		}

		for _, o := range list.Items {
			status, _, _ := unstructured.NestedMap(o.Object, "status")
			maps.DeleteFunc(status, func(name string, _ any) bool { return !strings.HasPrefix(name, "next") })
			annotations := o.GetAnnotations()
			maps.DeleteFunc(annotations, func(_, value string) bool { return value == "" })

			text, err := json.MarshalIndent([]any{fmt.Sprint(annotations), o.Object["spec"], fmt.Sprint(status)}, "", "  ")
			if err != nil {
				return nil, err
			}
			objects[kind.Kind+" "+client.ObjectKeyFromObject(&o).String()] = string(text)
		}
	}
	return objects, nil
}
