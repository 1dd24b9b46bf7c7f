package manager_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/source/machine"
	"fairlead.dev/fairlead/internal/cli/cleanup"
	"fairlead.dev/fairlead/internal/cli/explain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// cliClient returns the client that CLI commands use for this API server.
func (h *hub) cliClient() *inspect.Hub {
	h.t.Helper()
	scheme, err := kubeclient.Scheme()
	if err != nil {
		h.t.Fatal(err)
	}
	out, err := inspect.NewHub(h.RESTConfig(), scheme)
	if err != nil {
		h.t.Fatal(err)
	}
	return out
}

// runExplain runs the equivalent of "fairlead explain loadbalancer". It returns the result of each
// diagnostic step as name=state, and the full output. If withHub is true, it also queries the hub.
func (m *managementFixture) runExplain(withHub bool) (served bool, stages, text string) {
	m.t.Helper()
	testCtx, key, here := m.t.Context(), machine.Key(m.lb), m.cliClient()
	objects, err := here.ReadNamespace(testCtx, m.name)
	if err == nil {
		err = here.ReadEvents(testCtx, key, objects)
	}
	if err != nil {
		m.t.Fatal(err)
	}
	var hub *explain.RemoteHub
	if withHub {
		hub = &explain.RemoteHub{Namespace: m.remote.name}
		if hub.Objects, err = m.remote.cliClient().ReadNamespace(testCtx, m.remote.name); err != nil {
			m.t.Fatal(err)
		}
	}
	e, out := explain.LoadBalancer(objects, key, hub), &strings.Builder{}
	if err := e.WriteText(out); err != nil {
		m.t.Fatal(err)
	}
	var all []string
	for _, r := range e.Stages {
		all = append(all, r.Name+"="+string(r.State))
	}
	return e.Served, strings.Join(all, " "), out.String()
}

// testExplain checks the explain output for a working LoadBalancer, with and without hub access.
func (m *managementFixture) testExplain() {
	m.t.Helper()
	for withHub, want := range map[bool]string{
		true:  "mirrored=ok tenant=ok accepted=ok class=ok address=ok programmed=ok targets=ok machines=ok endpoint=ok",
		false: "mirrored=ok accepted=ok address=ok programmed=ok machines=ok endpoint=ok",
	} {
		// Several controllers write the statuses that the command reads.
		m.eventually("every stage to be ok", func(ctx) error {
			served, stages, text := m.runExplain(withHub)
			if !served || stages != want || !strings.Contains(text, addressOf(m.lb)) || strings.Contains(text, "--hub-kubeconfig") == withHub {
				return fmt.Errorf("got served=%v and stages %s, want true and %s:\n%s", served, stages, want, text)
			}
			return nil
		})
	}
}

// testAgentCleanup checks that "fairlead agent cleanup" removes Machine deletion hooks and
// finalizers only after the agent has stopped, and that a new agent restores the hooks.
func (m *managementFixture) testAgentCleanup(stop func()) {
	m.t.Helper()
	testCtx, here := m.t.Context(), m.cliClient()
	a3 := m.newMachine("a3", "prod")
	runCleanup := func(o cleanup.Options) (cleanup.Result, []cleanup.Line) {
		m.t.Helper()
		o.Agent = true
		var lines []cleanup.Line
		out, err := cleanup.Run(testCtx, here, o, func(l cleanup.Line) { lines = append(lines, l) })
		if err != nil {
			m.t.Fatal(err)
		}
		return out, lines
	}
	if out, lines := runCleanup(cleanup.Options{}); out.State != cleanup.Rejected || !strings.HasPrefix(out.Message, "agent ") || len(lines) > 0 {
		m.t.Errorf("cleanup with a running agent = %+v, %+v; want it rejected", out, lines)
	}
	stop()
	wantKeys := []string{targetstate.StatusAnnotation, targetstate.NameAnnotation}
	out, lines := runCleanup(cleanup.Options{DryRun: true})
	if out.State != cleanup.Planned || len(lines) != 1 || lines[0].Name != "a3" || slices.ContainsFunc(wantKeys, func(k string) bool { return !slices.Contains(lines[0].RemovedKeys, k) }) {
		m.t.Errorf("unexpected dry run result: %+v, %+v", out, lines)
	}
	if has, err := m.hasHook(testCtx, a3); err != nil || !has {
		m.t.Errorf("dry run removed the hook: %v, %v", a3.GetAnnotations(), err)
	}
	out, lines = runCleanup(cleanup.Options{})
	const done = "cleaned up 1 Machine; removed finalizers from 1 LoadBalancer"
	if out.State != cleanup.Done || out.Message != done || len(lines) != 1 || lines[0].State != cleanup.Done {
		m.t.Errorf("%+v, %+v", out, lines)
	}
	if has, err := m.hasHook(testCtx, a3); err != nil || has || a3.GetAnnotations()[targetstate.StatusAnnotation] != "" || a3.GetLabels()[targetstate.NameAnnotation] != "" {
		m.t.Errorf("leftover metadata: %v, %v (error: %v)", a3.GetAnnotations(), a3.GetLabels(), err)
	}
	if err := m.API.Get(testCtx, client.ObjectKeyFromObject(m.lb), m.lb); err != nil || len(m.lb.Finalizers) > 0 || m.lb.Annotations[clusterv1.HubUIDAnnotation] != "" {
		m.t.Errorf("leftover metadata: %v, %v (error: %v)", m.lb.Finalizers, m.lb.Annotations, err)
	}
	if balancers, groups, err := m.listHubObjects(testCtx); err != nil || len(balancers) != 1 || len(groups) != 1 || balancers[0].DeletionTimestamp != nil {
		m.t.Errorf("cleanup changed objects in the hub: %+v, %+v: %v", balancers, groups, err)
	}
	m.startAgent()
	m.eventually("the Machine's hook to be restored", func(ctx ctx) error {
		if has, err := m.hasHook(ctx, a3); err != nil || !has {
			return errors.Join(err, fmt.Errorf("got annotations %v", a3.GetAnnotations()))
		}
		return nil
	})
	m.waitForConditions("Programmed=True", "Mirrored=True")
}
