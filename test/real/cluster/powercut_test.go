//go:build long

package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/real/cluster"
)

// TestPowerCut turns a hub off, starts only its worker, and follows the guide to serve another cluster's API server.
func TestPowerCut(t *testing.T) {
	h := newTwoNodeHub(t)
	other, err := h.network.Create(t.Context(), "other", 1)
	kubetest.Must(t, err)
	h.kubectl(`patch %s --type merge -p '{"spec": {"allowedConsumers": {"namespaceSelector": {}}}}'`, h.kubectl("get addresspools -o name"))
	endpoint := h.exposeAPIServer(other, "")
	request := func() error { return requestAPIServer(other, endpoint) }
	h.waitForAnnouncers(h.Nodes...)
	h.eventually("the endpoint responds", request)
	h.awaitCheckpoints(endpoint, h.worker)

	kubetest.Must(t, errors.Join(h.network.PowerOff(h.controlPlane), h.network.PowerOff(h.worker)))
	kubetest.Must(t, h.network.PowerOn(h.worker))
	h.eventually("the worker's container runtime is up", func() error {
		_, err := shell(h.worker, "pgrep -x kubelet && pgrep -x containerd")
		return err
	})
	for range 5 {
		time.Sleep(2 * time.Second)
		if request() == nil {
			t.Fatal("the endpoint responds without the procedure")
		}
	}

	text, err := os.ReadFile("docs/guides/power-cut.md")
	kubetest.Must(t, err)
	manifest, err := os.ReadFile("examples/power-cut/proxy.yaml")
	kubetest.Must(t, err)
	h.on(h.worker, fmt.Sprintf("cat >/run/proxy.yaml <<'END'\n%sEND", manifest))
	g := guide{env: h.env, text: string(text), variables: fmt.Sprintf("cd /run\nexport IMAGE=fairlead:latest KUBECONFIG=%s\n", h.Kubeconfig)}
	t.Cleanup(func() {
		if t.Failed() { // kubectl cannot fetch the log without the hub.
			log, _ := shell(h.worker, "tail -n 40 /var/log/pods/*fairlead-proxy-offline*/proxy/*.log")
			t.Log(log)
		}
	})
	g.runOn(h.worker, "Start the proxy")
	h.eventually("the endpoint responds without the hub", request)

	kubetest.Must(t, h.network.PowerOn(h.controlPlane))
	h.eventually("the hub responds", func() error {
		_, err := shell(client, "kubectl get --raw /readyz --request-timeout=3s --kubeconfig "+h.Kubeconfig)
		return err
	})
	g.runOn(h.worker, "Return to the DaemonSet")
	for range 30 {
		time.Sleep(time.Second)
		kubetest.Must(t, request())
	}
	g.run("Check the hub")
	h.eventually("status shows no problem", func() error {
		_, err := h.fairlead("status")
		return err
	})
	h.waitForAnnouncers(h.Nodes...)
	kubetest.Must(t, request())
}

// exposeAPIServer creates the LoadBalancer api for the API server of c, and returns its address. fields holds
// further fields of the spec, as lines of YAML that are indented by two spaces.
func (e env) exposeAPIServer(c *cluster.Cluster, fields string) string {
	e.kubectl(`apply -f - <<END
apiVersion: fairlead.dev/v1alpha1
kind: TargetGroup
metadata: {name: api, labels: {app: api}}
spec:
  targets: [{name: control-plane, uid: control-plane, addresses: [%s]}]
---
apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata: {name: api}
spec:
  selector: {matchLabels: {app: api}}
  ports: [{port: 6443}]
%s
END`, c.Nodes[0].IP(), fields)
	e.kubectl("wait lb/api --for=condition=Ready --timeout=1m")

	return e.kubectl("get lb api -o jsonpath='{.status.addresses[0].value}'")
}

// awaitCheckpoints waits until the proxies on hosts have saved address. A proxy serves a new address up to a second
// before it saves it, so an earlier power cut would lose the load balancer.
func (e env) awaitCheckpoints(address string, hosts ...cluster.Host) {
	e.t.Helper()
	for _, host := range hosts {
		e.eventually(host.Name()+" has saved "+address, func() error {
			_, err := shell(host, fmt.Sprintf(`grep -qF '"%s"' /var/lib/fairlead/*.checkpoint`, address))
			return err
		})
	}
}

// requestAPIServer sends one request from the client to the API server of c, through address.
func requestAPIServer(c *cluster.Cluster, address string) error {
	const script = "kubectl get --raw /version --request-timeout=3s --tls-server-name kubernetes --server https://%s:6443 --kubeconfig %s"
	_, err := shell(client, fmt.Sprintf(script, address, c.Kubeconfig))
	return err
}
