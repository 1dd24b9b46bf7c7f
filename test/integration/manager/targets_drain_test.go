package manager_test

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"fairlead.dev/fairlead/internal/cli/drain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testDrainCommand checks that the CLI can drain a Machine, wait for the drain and undo it, and
// that it rejects a drain while the Cluster is paused.
func testDrainCommand(f *targetFixture) {
	f.createMachine("a1", "prod")
	f.createMachine("a2", "prod")
	f.waitForStates("a1=active", "a2=active")
	scheme, err := kubeclient.Scheme()
	if err != nil {
		f.t.Fatal(err)
	}
	hub, err := inspect.NewHub(f.RESTConfig(), scheme)
	if err != nil {
		f.t.Fatal(err)
	}
	targets := drain.Targets{Namespace: f.name, Group: "api-targets-0", Target: "a1"}
	plan := func() drain.Result {
		f.t.Helper()
		o, err := hub.ReadNamespace(f.t.Context(), targets.Namespace)
		if err := errors.Join(err, drain.ReadMachines(f.t.Context(), hub, o, targets)); err != nil {
			f.t.Fatal(err)
		}
		d, err := drain.Plan(o, targets)
		if err != nil {
			f.t.Fatal(err)
		}
		return d
	}
	// The TargetGroup's status can lag behind that of the LoadBalancer.
	var d drain.Result
	f.eventually("a plan that leaves one of two targets", func(ctx) error {
		d = plan()
		if d.RejectIfUnsafe() || len(d.LoadBalancers) != 1 || d.LoadBalancers[0].Name != "api" || d.LoadBalancers[0].Before != 2 || d.LoadBalancers[0].After != 1 {
			return fmt.Errorf("unexpected drain plan: %+v", d)
		}
		return nil
	})
	f.proxy.targetConns = map[string]int64{"a1": 2}
	if _, err := drain.Apply(f.t.Context(), hub, targets, false); err != nil {
		f.t.Fatal(err)
	}
	f.waitForStates("a1=disabling", "a2=active")
	// follow polls the drain's progress, as the CLI does, until it contains the given text.
	follow := func(until string) {
		f.t.Helper()
		f.eventually("the drain to report "+until, func(ctx ctx) error {
			once, stop := context.WithCancel(ctx)
			defer stop()
			if err := d.Wait(once, hub, targets, waitTimeout, func(*drain.Result) { stop() }); err != nil {
				return err
			}
			if text := string(d.State) + " " + d.Message; !strings.Contains(text, until) {
				return errors.New(text)
			}
			return nil
		})
	}
	follow("Draining a1: 2 open connections")
	f.proxy.targetConns = nil
	follow("Drained no proxy has open connections")
	f.waitForStates("a1=disabled", "a2=active")
	f.waitForGroupTargets("a1=Draining", "a2=Serving")
	if still, err := drain.Apply(f.t.Context(), hub, targets, true); err != nil || still != "" {
		f.t.Errorf("%q, %v", still, err)
	}
	f.waitForStates("a1=active", "a2=active")

	c := f.newCluster("prod", nil)
	f.update(c, func(o client.Object) {
		if err := unstructured.SetNestedField(o.(*unstructured.Unstructured).Object, true, "spec", "paused"); err != nil {
			f.t.Error(err)
		}
	})
	if d := plan(); !d.RejectIfUnsafe() || !strings.Contains(d.Message, "Machine a1: the Machine's Cluster is paused") {
		f.t.Errorf("drain plan for a paused Cluster = %+v, want it rejected", d)
	}
}
