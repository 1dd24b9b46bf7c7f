//go:build long

package capi_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	testcluster "fairlead.dev/fairlead/test/real/cluster"
)

// TestControlPlaneSourceRanges creates and scales a cluster whose API servers admit only the administrator's ranges
// and one outside client. The annotation is on the control plane object, where a ClusterClass puts it.
func TestControlPlaneSourceRanges(t *testing.T) {
	const allowed, denied = "10.78.0.2", "10.78.0.3"
	t.Setenv("GOGC", "400")
	l := startLab(t)
	l.startClusterAPI()
	l.startMachineProvider(4)
	l.installFairlead(l.block(endpointGuide, "Restrict the clients", "sh"))
	l.startProxies()
	l.dumpOnFailure()
	l.apply(l.block(endpointGuide, "1. Create an address pool and a class", "yaml"))

	outside, _, err := l.network.AddRoutedHost("outside")
	kubetest.Must(t, err)
	_, err = testcluster.Run(t.Context(), outside, "", "ip", "address", "add", denied+"/24", "dev", "eth0")
	kubetest.Must(t, err)

	l.write("my-cluster.yaml", l.clusterManifest(
		`skip-coredns: ""`, `skip-coredns: "", fairlead.dev/source-ranges: 10.78.0.2/33`,
		"replicas: 3", "replicas: 1",
	))
	l.follow(endpointGuide, "2. Create the Cluster and its load balancer")
	l.waitForEvent("LoadBalancerNotCreated", `"10.78.0.2/33" is not a CIDR`)
	if created := l.sh("kubectl get lb,machines -l '!pool' -o name"); created != "" {
		t.Fatalf("these were created despite the invalid annotation: %s", created)
	}

	const annotate = "kubectl annotate kubeadmcontrolplane my-cluster-control-plane --overwrite fairlead.dev/source-ranges="
	l.sh(annotate + allowed)
	l.follow(endpointGuide, "3. Verify the endpoint")
	l.follow(endpointGuide, "Choose the Machines' network")
	url := "https://" + l.addressOf(viaProxies).String() + "/readyz"
	request := func(ctx context.Context, source string) error {
		_, err := testcluster.Run(ctx, outside, "", "curl", "-fsSk", "--noproxy", "*", "--max-time", "3", "--interface", source, url)
		return err
	}
	expectRestricted := func() {
		l.await(waitTimeout, "a response to the allowed client", func(ctx context.Context) error { return request(ctx, allowed) })
		if err := request(t.Context(), denied); err == nil || !strings.Contains(err.Error(), "curl: (28)") {
			t.Errorf("the request of the other client ended with %v, want a timeout", err)
		}
	}

	l.waitForControlPlane(1)
	expectRestricted()
	l.sh("kubectl scale kubeadmcontrolplane my-cluster-control-plane --replicas=3")
	l.waitForControlPlane(3)
	l.sh("kubectl wait machines --all --for=condition=NodeReady --timeout=3m")
	expectRestricted()

	t.Log("A later change takes effect only with an edit of the LoadBalancer.")
	l.sh(annotate + allowed + "," + denied)
	l.waitForEvent("LoadBalancerSourceRangesMismatch", denied+"/32")
	expectRestricted()
	l.sh(`kubectl patch lb my-cluster-api --type=json -p '[{op: add, path: /spec/sourceRanges/-, value: ` + denied + `/32}]'`)
	l.await(waitTimeout, "a response to the added client", func(ctx context.Context) error { return request(ctx, denied) })
}

// waitForEvent waits until the Cluster has an event with a reason, and with a text in its message.
func (l *lab) waitForEvent(reason, text string) {
	l.t.Helper()
	l.await(waitTimeout, "the event "+reason, func(context.Context) error {
		messages, err := l.try("kubectl get events -o jsonpath='{.items[*].message}' --field-selector involvedObject.kind=Cluster,reason=" + reason)
		if err == nil && !strings.Contains(messages, text) {
			return errors.New("the messages are: " + messages)
		}
		return err
	})
}
