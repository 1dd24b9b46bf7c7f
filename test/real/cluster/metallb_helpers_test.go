//go:build e2e || long

package cluster_test

import "strings"

// startMetalLB runs MetalLB's controller on the client host until the test ends.
func (e env) startMetalLB() {
	e.t.Helper()
	e.kubectl("create -f bin/metallb/crd")
	e.t.Cleanup(func() {
		e.kubectl("delete namespace metallb-system --ignore-not-found --wait=false")
		e.kubectl("delete -f bin/metallb/crd")
	})
	e.eventually("MetalLB is configured", func() error {
		_, err := shell(client, "kubectl apply -f test/real/cluster/testdata/metallb.yaml --kubeconfig "+e.Kubeconfig)
		return err
	})

	var log strings.Builder
	controller := client.Command(e.t.Context(), "env", "METALLB_POD_NAME=controller", "bin/metallb/controller", "--log-level=warn",
		"--kubeconfig="+e.Kubeconfig, "--namespace=metallb-system", "--webhook-mode=disabled", "--disable-cert-rotation")
	controller.Stdout, controller.Stderr = &log, &log
	if err := controller.Start(); err != nil {
		e.t.Fatal(err)
	}
	e.t.Cleanup(func() {
		err := controller.Wait()
		if e.t.Failed() {
			e.t.Logf("MetalLB (%v):\n%s", err, &log)
		}
	})
}
