package integration_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/internal/capi/management"
	"fairlead.dev/fairlead/internal/cli"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// cliClient returns the client that CLI commands use for this API server.
func (h *hub) commands() *cli.Hub {
	h.t.Helper()
	scheme, err := kubeclient.Scheme()
	if err != nil {
		h.t.Fatal(err)
	}
	out, err := cli.NewHub(h.RESTConfig(), scheme)
	if err != nil {
		h.t.Fatal(err)
	}
	return out
}

// runExplain runs the equivalent of "fairlead explain loadbalancer". It returns the stages as
// name=state pairs and the full output. If withHub is true, it also queries the hub.
func (m *managed) explains(withHub bool) (served bool, rungs, text string) {
	m.t.Helper()
	now, key, here := m.t.Context(), management.Key(m.lb), m.commands()
	objects, err := here.Namespace(now, m.name)
	if err == nil {
		err = here.ReadEvents(now, key, objects)
	}
	if err != nil {
		m.t.Fatal(err)
	}
	var hub *cli.Elsewhere
	if withHub {
		hub = &cli.Elsewhere{Namespace: m.elsewhere.name}
		if hub.Objects, err = m.elsewhere.commands().Namespace(now, m.elsewhere.name); err != nil {
			m.t.Fatal(err)
		}
	}
	e, out := cli.ExplainLoadBalancer(objects, key, hub), &strings.Builder{}
	if err := e.WriteText(out); err != nil {
		m.t.Fatal(err)
	}
	var all []string
	for _, r := range e.Rungs {
		all = append(all, r.Name+"="+string(r.State))
	}
	return e.Served, strings.Join(all, " "), out.String()
}

// testExplain checks the explain output for a working LoadBalancer, with and without hub access.
func (m *managed) explained() {
	m.t.Helper()
	for withHub, want := range map[bool]string{
		true:  "mirrored=ok tenant=ok accepted=ok class=ok address=ok programmed=ok targets=ok machines=ok endpoint=ok",
		false: "mirrored=ok accepted=ok address=ok programmed=ok machines=ok endpoint=ok",
	} {
		served, rungs, text := m.explains(withHub)
		if !served || rungs != want || !strings.Contains(text, addressOf(m.lb)) || strings.Contains(text, "--hub-kubeconfig") == withHub {
			m.t.Errorf("got served=%v and stages %s, want true and %s:\n%s", served, rungs, want, text)
		}
	}
}

// testAgentCleanup checks that "fairlead agent cleanup" removes hooks and finalizers only after the
// agent has stopped, and that a new agent restores the hooks.
func (m *managed) leaves(stop func()) {
	m.t.Helper()
	now, here := m.t.Context(), m.commands()
	a3 := m.newMachine("a3", "prod")
	leave := func(o cli.LeaveOptions) (cli.Leave, []cli.LeaveLine) {
		m.t.Helper()
		o.Agent = true
		var lines []cli.LeaveLine
		out, err := here.Leave(now, o, func(l cli.LeaveLine) { lines = append(lines, l) })
		if err != nil {
			m.t.Fatal(err)
		}
		return out, lines
	}
	if out, lines := leave(cli.LeaveOptions{}); out.State != cli.LeaveRefused || !strings.HasPrefix(out.Message, "agent ") || len(lines) > 0 {
		m.t.Errorf("cleanup with a running agent = %+v, %+v; want it rejected", out, lines)
	}
	stop()
	carries := []string{lifecycle.StatusAnnotation, lifecycle.NameAnnotation}
	out, lines := leave(cli.LeaveOptions{DryRun: true})
	if out.State != cli.LeavePlanned || len(lines) != 1 || lines[0].Name != "a3" || slices.ContainsFunc(carries, func(k string) bool { return !slices.Contains(lines[0].Takes, k) }) {
		m.t.Errorf("unexpected dry run result: %+v, %+v", out, lines)
	}
	if has, err := m.hooked(now, a3); err != nil || !has {
		m.t.Errorf("dry run removed the hook: %v, %v", a3.GetAnnotations(), err)
	}
	out, lines = leave(cli.LeaveOptions{})
	const done = "cleaned up 1 Machine; removed finalizers from 1 LoadBalancer"
	if out.State != cli.LeaveDone || out.Message != done || len(lines) != 1 || lines[0].State != cli.LeaveDone {
		m.t.Errorf("%+v, %+v", out, lines)
	}
	if has, err := m.hooked(now, a3); err != nil || has || a3.GetAnnotations()[lifecycle.StatusAnnotation] != "" || a3.GetLabels()[lifecycle.NameAnnotation] != "" {
		m.t.Errorf("leftover metadata: %v, %v (error: %v)", a3.GetAnnotations(), a3.GetLabels(), err)
	}
	if err := m.API.Get(now, client.ObjectKeyFromObject(m.lb), m.lb); err != nil || len(m.lb.Finalizers) > 0 || m.lb.Annotations[clusterv1.HubAnnotation] != "" {
		m.t.Errorf("leftover metadata: %v, %v (error: %v)", m.lb.Finalizers, m.lb.Annotations, err)
	}
	if balancers, groups, err := m.inHub(now); err != nil || len(balancers) != 1 || len(groups) != 1 || balancers[0].DeletionTimestamp != nil {
		m.t.Errorf("cleanup changed objects in the hub: %+v, %+v: %v", balancers, groups, err)
	}
	m.agent()
	m.until("the Machine's hook to be restored", func(ctx ctx) error {
		if has, err := m.hooked(ctx, a3); err != nil || !has {
			return errors.Join(err, fmt.Errorf("got annotations %v", a3.GetAnnotations()))
		}
		return nil
	})
	m.says("Programmed=True", "Mirrored=True")
}
