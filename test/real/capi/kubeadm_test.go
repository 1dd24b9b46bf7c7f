//go:build long

package capi_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	testcluster "fairlead.dev/fairlead/test/real/cluster"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/utils/ptr"
	kcpv1 "sigs.k8s.io/cluster-api/api/controlplane/kubeadm/v1beta2"
	capiv1 "sigs.k8s.io/cluster-api/api/core/v1beta2"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	endpointGuide = "guides/control-plane-endpoint.md"
	// controlPlaneTimeout bounds the creation or replacement of three real control plane nodes.
	controlPlaneTimeout = 15 * time.Minute
	// minRolloutRequests is the least number of requests through each load balancer with hooks.
	minRolloutRequests = 5000
)

// These LoadBalancers all lead to the control plane. See testdata/kubeadm.
const (
	viaProxies = "my-cluster-api"
	viaHAProxy = "haproxy"
	viaControl = "without-hooks"
)

// TestKubeadmClusterFromClusterAPI follows the guides through the life of a real cluster, whose
// Machines get their addresses only after the endpoint works.
func TestKubeadmClusterFromClusterAPI(t *testing.T) {
	t.Setenv("GOGC", "400") // Trade memory for CPU time in the management cluster.
	l := startLab(t)
	l.startClusterAPI()
	l.startMachineProvider(labHosts)
	l.installFairlead()
	l.startProxies()
	l.startHAProxy()
	l.dumpOnFailure()

	l.createCluster()
	l.serveService()
	l.measureRollout()
	l.deleteCluster()
}

// installFairlead installs the hub's chart and starts the manager. upgrades are Helm commands to run in between.
func (l *lab) installFairlead(upgrades ...string) {
	l.sh(`helm install fairlead charts/fairlead -n fairlead --create-namespace --set image=fairlead:latest --set "addresses={` + serviceRange + `}" \
		--set proxy.enabled=false --set agent.enabled=false`)
	l.follow("guides/management-cluster.md", "Option 1: Use an existing hub")
	enableJoins, _ := l.joinCommands()
	l.sh(enableJoins)
	for _, upgrade := range upgrades {
		l.sh(upgrade)
	}

	l.startManager()
	l.logf("Fairlead is installed")
}

// joinCommands returns the guide's commands that configure the manager, and that label the Cluster.
func (l *lab) joinCommands() (enable, label string) {
	enable, label, _ = strings.Cut(l.block("guides/join.md", "With Cluster API", "sh"), "\nkubectl")
	return enable, "kubectl" + label
}

func (l *lab) createCluster() {
	l.apply(l.block(endpointGuide, "1. Create an address pool and a class", "yaml"))
	l.follow(endpointGuide, "2. Create the Cluster and its load balancer")
	l.follow(endpointGuide, "3. Verify the endpoint")
	l.follow(endpointGuide, "Choose the Machines' network")
	l.follow(endpointGuide, "Shorten rollouts")

	host := l.sh("kubectl get cluster my-cluster -o jsonpath='{.spec.controlPlaneEndpoint.host}'")
	if want := l.addressOf(viaProxies).Addr(); host != want.String() {
		l.t.Fatalf("the Cluster's endpoint is %s, want the load balancer at %s", host, want)
	}

	// The label comes before the first Node, as it does if it is part of the manifest.
	_, label := l.joinCommands()
	l.sh(label)
	l.waitForControlPlane(3)
	l.saveKubeconfig()
}

// saveKubeconfig adds the context my-cluster.
func (l *lab) saveKubeconfig() {
	l.sh(`kubectl get secret my-cluster-kubeconfig -o jsonpath='{.data.value}' | base64 -d |
		sed 's/my-cluster-admin@//' >"$HOME/my-cluster.kubeconfig"`)
}

func (l *lab) addressOf(loadBalancer string) netip.AddrPort {
	l.t.Helper()
	return l.waitForProgrammed(&clusterv1.LoadBalancer{ObjectMeta: inDefault(loadBalancer)})
}

func inDefault(name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: metav1.NamespaceDefault, Name: name}
}

func (l *lab) controlPlaneMachines(ctx context.Context) ([]capiv1.Machine, error) {
	list := &capiv1.MachineList{}
	err := l.API.List(ctx, list, client.HasLabels{capiv1.MachineControlPlaneLabel})
	return list.Items, err
}

// waitForControlPlane waits until the control plane has the given number of current, available Machines
// and no others.
func (l *lab) waitForControlPlane(replicas int32) {
	l.t.Helper()
	l.await(controlPlaneTimeout, fmt.Sprint(replicas, " current control plane Machines"), func(ctx context.Context) error {
		planes := &kcpv1.KubeadmControlPlaneList{}
		machines, err := l.controlPlaneMachines(ctx)
		if err := errors.Join(err, l.API.List(ctx, planes)); err != nil {
			return err
		}
		if len(planes.Items) != 1 {
			return fmt.Errorf("got %d KubeadmControlPlanes", len(planes.Items))
		}

		p := &planes.Items[0]
		s := p.Status
		current := s.ObservedGeneration == p.Generation && ptr.Deref(s.UpToDateReplicas, 0) == replicas
		if !current || ptr.Deref(s.AvailableReplicas, 0) != replicas || len(machines) != int(replicas) {
			return fmt.Errorf("got %d Machines: %v", len(machines), conditionMessages(s.Conditions))
		}
		for _, m := range machines {
			if err := checkTrue(m.Status.Conditions, capiv1.MachineUpToDateCondition); err != nil {
				return fmt.Errorf("Machine %s: %w", m.Name, err)
			}
		}
		return nil
	})
}

// serveService checks that the cluster has joined, and that its Service answers through the proxies.
func (l *lab) serveService() {
	l.await(machineTimeout, "the agent to connect", func(ctx context.Context) error {
		tenant := &v1alpha1.Tenant{}
		if err := l.API.Get(ctx, client.ObjectKey{Name: "default-my-cluster"}, tenant); err != nil {
			return err
		}
		return checkTrue(tenant.Status.Conditions, v1alpha1.ConditionAgentConnected)
	})

	l.sh(`kubectl --context my-cluster apply -f examples/hello.yaml
		kubectl --context my-cluster rollout status deployment/hello
		kubectl --context my-cluster wait service/hello --for=condition=fairlead.dev/Programmed --timeout=2m`)
	l.waitForService()
}

func (l *lab) waitForService() {
	l.t.Helper()
	address := l.sh("kubectl --context my-cluster get service hello -o jsonpath='{.status.loadBalancer.ingress[0].ip}'")
	l.await(waitTimeout, "the Service to answer at "+address, func(ctx context.Context) error {
		return checkHTTP(ctx, "http://"+address)
	})
}

// measureRollout replaces all control plane Machines while clients send requests through each load balancer.
func (l *lab) measureRollout() {
	l.sh("kubectl apply -f test/real/capi/testdata/kubeadm/haproxy.yaml -f test/real/capi/testdata/kubeadm/control.yaml")
	stopControl := kubetest.Run(l.t, "updating the control's targets", l.updateControlTargets)
	defer stopControl()

	names := []string{viaProxies, viaHAProxy, viaControl}
	clients := map[string]*trafficClient{}
	l.waitForThreeTargets(viaProxies)
	l.waitForThreeTargets(viaHAProxy)
	for _, name := range names {
		clients[name] = l.startClient(name)
	}
	for _, name := range names {
		clients[name].waitForRequests(requestBatch)
		if clients[name].failed() > 0 {
			l.t.Fatalf("requests through %s failed before the rollout: %s", name, clients[name])
		}
	}

	old, err := l.controlPlaneMachines(l.t.Context())
	kubetest.Must(l.t, err)
	l.sh(`kubectl patch kubeadmcontrolplane my-cluster-control-plane --type=merge -p \
		'{"spec":{"machineTemplate":{"spec":{"infrastructureRef":{"name":"waits-for-bootstrap"}}}}}'`)
	for remaining := len(old) - 1; remaining >= 0; remaining-- {
		l.await(controlPlaneTimeout, "an old Machine to be deleted", func(ctx context.Context) error {
			return l.checkRemaining(ctx, old, remaining)
		})
		for _, name := range names {
			l.logf("so far, %s: %s", name, clients[name])
		}
	}
	l.waitForControlPlane(3)
	l.waitForThreeTargets(viaProxies)
	l.waitForThreeTargets(viaHAProxy)

	l.logf("the rollout ended after %d requests through the proxies", clients[viaProxies].stats().sent)
	for _, name := range []string{viaProxies, viaHAProxy} {
		v := clients[name]
		v.waitForRequests(max(requestBatch, minRolloutRequests-v.stats().sent))
	}
	for _, name := range names {
		clients[name].stop()
		l.logf("%s: %s", name, clients[name])
	}

	for _, name := range []string{viaProxies, viaHAProxy} {
		if s := clients[name].stats(); s.failed > 0 {
			l.t.Errorf("%d of %d requests through %s failed", s.failed, s.sent, name)
		}
	}
	if clients[viaControl].failed() == 0 {
		l.t.Error("no requests were lost without hooks, so the rollout cannot show that hooks prevent loss")
	}
	l.waitForService()
}

// checkRemaining returns an error if more than limit of the old Machines exist.
func (l *lab) checkRemaining(ctx context.Context, old []capiv1.Machine, limit int) error {
	machines, err := l.controlPlaneMachines(ctx)
	remaining := slices.DeleteFunc(machines, func(m capiv1.Machine) bool {
		return !slices.ContainsFunc(old, func(o capiv1.Machine) bool { return o.UID == m.UID })
	})
	if len(remaining) > limit {
		return fmt.Errorf("%d old Machines exist", len(remaining))
	}
	return err
}

// waitForThreeTargets waits until a LoadBalancer has three targets, which are all active.
func (l *lab) waitForThreeTargets(loadBalancer string) {
	l.t.Helper()
	o := &clusterv1.LoadBalancer{ObjectMeta: inDefault(loadBalancer)}
	kubetest.WaitSlow(l.t, l.API, o, waitTimeout, "three active targets", func(o *clusterv1.LoadBalancer) error {
		if len(o.Status.Targets) != 3 || len(o.Status.ActiveTargets) != 3 {
			return fmt.Errorf("got targets %+v: %v", o.Status.Targets, conditionMessages(o.Status.Conditions))
		}
		return nil
	})
}

// startClient is like startClientAt for the address of a LoadBalancer.
func (l *lab) startClient(loadBalancer string) *trafficClient {
	l.t.Helper()
	if loadBalancer == viaProxies {
		return l.startClientAt(loadBalancer, "")
	}
	return l.startClientAt(loadBalancer, l.addressOf(loadBalancer).String())
}

// startClientAt sends requests through a load balancer, each on a new connection. Every other one needs etcd.
// The rates are low, because real API servers share the cores with everything else. address is a host and a
// port, or "" for the Cluster's endpoint.
func (l *lab) startClientAt(loadBalancer, address string) *trafficClient {
	l.t.Helper()
	config, err := workloadConfig(l.t.Context(), l.API, metav1.NamespaceDefault, "my-cluster")
	kubetest.Must(l.t, err)
	if address != "" {
		config.Host = "https://" + address
		config.ServerName = "kubernetes" // The certificates have only the address of the Cluster's endpoint.
	}

	credentials, err := rest.TLSConfigFor(config)
	kubetest.Must(l.t, err)
	credentials.CurvePreferences = []tls.CurveID{tls.X25519} // The default takes more CPU time.

	plan := requestPlan{
		paths:    []string{"/api/v1/namespaces/kube-system", "/version"},
		interval: 60 * time.Millisecond,
		timeout:  30 * time.Second,
	}
	if loadBalancer == viaControl {
		// Requests that need etcd fail first. The other clients send more of them than this one.
		plan.paths = plan.paths[:1]
		plan.interval = 150 * time.Millisecond
	}
	l.await(waitTimeout, "a response through "+loadBalancer, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		_, err := sendRequest(ctx, plan.dial, credentials, config.Host+plan.paths[0])
		return err
	})
	return startTrafficClientWith(l.t, config.Host, credentials, plan)
}

// updateControlTargets acts like a load balancer integration without deletion hooks, until ctx ends:
// a Machine is a target from the time it has a Node until it is gone.
func (l *lab) updateControlTargets(ctx context.Context) error {
	ticker := time.NewTicker(labPollInterval)
	defer ticker.Stop()

	for {
		if err := l.writeControlTargets(ctx); err != nil && ctx.Err() == nil {
			l.logf("updating the control's targets: %v", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

func (l *lab) writeControlTargets(ctx context.Context) error {
	group := &v1alpha1.TargetGroup{ObjectMeta: inDefault(viaControl)}
	machines, err := l.controlPlaneMachines(ctx)
	if err := errors.Join(err, l.API.Get(ctx, client.ObjectKeyFromObject(group), group)); err != nil {
		return err
	}

	before := group.DeepCopy()
	group.Spec.Targets = nil
	hosts := l.running()
	for _, m := range machines {
		host := hosts[m.Spec.InfrastructureRef.Name]
		if host != nil && m.Status.NodeRef.IsDefined() {
			target := v1alpha1.Target{Name: m.Name, UID: string(m.UID), Addresses: []string{host.IP().String()}}
			group.Spec.Targets = append(group.Spec.Targets, target)
		}
	}
	if equality.Semantic.DeepEqual(before.Spec, group.Spec) {
		return nil
	}
	return l.API.Patch(ctx, group, client.MergeFrom(before))
}

// deleteCluster deletes the Cluster while it has a Service, and checks that nothing remains of it.
func (l *lab) deleteCluster() {
	l.sh(`kubectl delete cluster my-cluster
		kubectl delete --ignore-not-found -f test/real/capi/testdata/kubeadm/haproxy.yaml -f test/real/capi/testdata/kubeadm/control.yaml`)
	l.logf("the Cluster is deleted")

	l.await(machineTimeout, "all objects to be deleted", func(context.Context) error {
		left, err := l.try(`kubectl get -A -o name \
				lb,targetgroups,clusterendpoints,addresses.fairlead.dev,tenants,haproxyloadbalancers,machines,namespacemachines
			kubectl get secrets -l cluster.x-k8s.io/cluster-name -o name
			kubectl get namespace default-my-cluster --ignore-not-found -o name`)
		if err == nil && left != "" {
			return fmt.Errorf("these remain:\n%s", left)
		}
		return err
	})

	if hosts := l.running(); len(hosts) > 0 {
		l.t.Errorf("%d hosts are still running", len(hosts))
	}
	if files, _ := filepath.Glob(filepath.Join(l.dir, "fairlead.d", "*.cfg")); len(files) > 0 {
		l.t.Errorf("HAProxy still has the files %v", files)
	}
	l.await(waitTimeout, "the proxies to remove all addresses", l.checkProxiesAreEmpty)
}

// checkProxiesAreEmpty returns an error if a proxy host has the address of a load balancer or a Machine.
func (l *lab) checkProxiesAreEmpty(ctx context.Context) error {
	const script = `{ nft list ruleset; ip -brief address; } | grep -E '10\.77\.0\.(1[1-7]|19[2-9]|2[0-3][0-9])\b' || true`
	for _, host := range l.proxyHosts {
		left, err := testcluster.Run(ctx, host, "", "sh", "-c", script)
		if err != nil {
			return err
		}
		if left != "" {
			return fmt.Errorf("%s still has:\n%s", host.Name(), left)
		}
	}
	return nil
}
