//go:build long

package capi_test

import (
	"context"
	"crypto/sha1"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	testcluster "fairlead.dev/fairlead/test/real/cluster"
)

// TestClusterOnVSphere creates clusters with the real provider for vSphere, from its own templates.
func TestClusterOnVSphere(t *testing.T) {
	t.Setenv("GOGC", "400") // Trade memory for CPU time in the management cluster.

	t.Run("in the hub", func(t *testing.T) {
		l := startLab(t)
		l.installFairlead()
		l.startProxies()
		l.apply(l.block(endpointGuide, "1. Create an address pool and a class", "yaml"))
		l.startClusterAPI() // The running manager must discover its API versions.
		vCenter := l.startVSphere()

		for _, variant := range []struct {
			name string
			run  func(*lab, *vCenterSimulator)
		}{
			{"rollout", rollOutOnVSphere},
			{"ClusterClass", createFromClusterClass},
			{"automatic join with a tunnel", joinWithTunnel},
			{"ACME certificate", serveACMECertificate},
			{"AWS load balancer", createBehindNLB},
		} {
			if !t.Run(variant.name, func(t *testing.T) { variant.run(l.forTest(t), vCenter) }) {
				return // The next variant would find this one's objects.
			}
		}
	})
	t.Run("separate hub", createWithSeparateHub)
}

// rollOutOnVSphere also gives the pool's first address to another host, and uses another port for the
// endpoint than the API servers do.
func rollOutOnVSphere(l *lab, vCenter *vCenterSimulator) {
	taken := netip.MustParsePrefix(controlPlaneRange).Addr()
	for range 2 { // The range's own address may be skipped.
		_, err := testcluster.Run(l.t.Context(), l.network.Client(), "", "ip", "address", "add", taken.String()+"/24", "dev", "eth0")
		kubetest.Must(l.t, err)
		taken = taken.Next()
	}

	r := vCenter.recipe()
	r.controlPlanes, r.spareHosts = 3, 3
	r.patches = `patches:
- target: {group: cluster.x-k8s.io, kind: Cluster}
  patch: '{kind: Cluster, metadata: {name: any}, spec: {clusterNetwork: {apiServerPort: 443}}}'`
	l.applyRecipe(vCenter, "rollout", r)
	l.awaitCluster(3)
	if got, want := l.endpoint(), taken.String()+":443"; got != want {
		l.t.Errorf("the Cluster's endpoint is %s, want the first free address, %s", got, want)
	}

	l.sh("kubectl apply -f test/real/capi/testdata/kubeadm/control.yaml")
	stopControl := kubetest.Run(l.t, "updating the control's targets", l.updateControlTargets)
	l.rollOutUnderLoad("my-cluster", l.startClient(viaControl))
	stopControl()

	l.sh("kubectl delete -f test/real/capi/testdata/kubeadm/control.yaml")
	l.deleteRecipe()
}

func createFromClusterClass(l *lab, vCenter *vCenterSimulator) {
	l.applyRecipe(vCenter, "class", vCenter.classRecipe())
	l.awaitCluster(1)
	l.deleteRecipe()
}

func joinWithTunnel(l *lab, vCenter *vCenterSimulator) {
	r := vCenter.recipe()
	r.workers = 1
	r.patches = `patches:
- target: {group: cluster.x-k8s.io, kind: Cluster}
  patch: '{kind: Cluster, metadata: {name: any, labels: {fairlead.dev/join: "true", fairlead.dev/join-tunnel: "true"}}}'`
	l.applyRecipe(vCenter, "tunnel", r)
	l.awaitCluster(1)

	l.serveService()
	l.sh("kubectl wait tenant/default-my-cluster --for=condition=TunnelConnected --timeout=1m")
	l.deleteRecipe()
	l.sh("kubectl wait tenant/default-my-cluster --for=delete --timeout=2m")
}

// serveACMECertificate covers story 3a of the load balancer provider proposal.
func serveACMECertificate(l *lab, vCenter *vCenterSimulator) {
	const host = "my-cluster.default.example.com"
	authority := l.startACME()
	r := vCenter.recipe()
	r.components = append(r.components, "certificate")
	r.spareHosts = 1
	l.applyRecipe(vCenter, "acme", r)
	l.awaitCluster(1)
	first := authority.verify(l, host)
	l.sh("kubectl wait dnsrecord " + host + " --for=condition=CertificateReady --timeout=1m")

	machine := l.sh("kubectl get machines -o jsonpath='{.items[0].metadata.name}'")
	l.sh("kubectl delete secret " + host + "-tls") // cert-manager then issues another certificate.
	var command string
	l.await(machineTimeout, "the status to name the outdated Machine", func(context.Context) error {
		status, _ := l.try("kubectl annotate dnsrecord " + host + " --overwrite check=$RANDOM; kubectl fairlead status")
		match := regexp.MustCompile(machine + ".*Run `(.*)`").FindStringSubmatch(strings.Join(strings.Fields(status), " "))
		if match == nil {
			return fmt.Errorf("got:\n%s", status)
		}
		command = match[1]
		return nil
	})

	l.sh(command)
	l.sh("kubectl wait machine/" + machine + " --for=delete --timeout=5m")
	l.sh("kubectl wait dnsrecord " + host + " --for=condition=CertificateReady --timeout=2m")
	if authority.verify(l, host).Equal(first) {
		l.t.Error("the new Machine serves the first certificate")
	}
	l.deleteRecipe()

	l.sh("kubectl delete secret " + host + "-tls --ignore-not-found")
	r = vCenter.classRecipe()
	r.components = append(r.components, "certificate-clusterclass")
	// The recipe replaces the template's files, so add the one that the lab's hosts need.
	r.patches = `patches:
- target: {kind: ClusterClass}
  patch: |
    - {op: test, path: /spec/patches/2/name, value: apiServerCertificate}
    - op: add
      path: /spec/patches/2/definitions/0/jsonPatches/-
      value:
        op: add
        path: /spec/template/spec/kubeadmConfigSpec/files/-
        value: {path: /etc/kubernetes/patches/kubeletconfiguration.yaml, content: 'providerID: "{{ ds.meta_data.provider_id }}"'}`
	l.applyRecipe(vCenter, "acme-class", r)
	l.awaitCluster(1)
	authority.verify(l, host)
	l.deleteRecipe()
}

// createBehindNLB covers story 4 of the load balancer provider proposal.
func createBehindNLB(l *lab, vCenter *vCenterSimulator) {
	aws := l.startAWSEmulator()
	l.startFairleadAWS(aws)
	l.sh("kubectl apply --server-side -f bin/capa/crd/infrastructure.cluster.x-k8s.io_awsclustercontrolleridentities.yaml")
	l.sh("kubectl wait crd/awsclustercontrolleridentities.infrastructure.cluster.x-k8s.io --for=condition=Established")
	l.apply(`{apiVersion: infrastructure.cluster.x-k8s.io/v1beta2, kind: AWSClusterControllerIdentity, metadata: {name: default}, spec: {allowedNamespaces: {}}}`)

	r := vCenter.recipe()
	r.patches = `patches:
- target: {group: cluster.x-k8s.io, kind: Cluster}
  patch: |
    - {op: remove, path: /metadata/annotations/loadbalancer.cluster.x-k8s.io~1class}
    - {op: add, path: /metadata/annotations/loadbalancer.cluster.x-k8s.io~1name, value: my-cluster-api}`
	l.applyRecipe(resolvingCloud{vCenter}, "nlb", r)
	example := l.write("nlb.yaml", aws.createNetwork().Replace(l.read("providers/aws/examples/vsphere.yaml")))
	l.sh("kubectl apply -f " + example)
	l.awaitCluster(1)
	if endpoint := l.endpoint(); !strings.HasSuffix(endpoint, ".elb.amazonaws.com:6443") {
		l.t.Errorf("the Cluster's endpoint is %s, want the name of the NLB", endpoint)
	}

	// The NLB is not in the Cluster's network, so it outlives the Cluster.
	l.sh("kubectl delete cluster my-cluster --timeout=5m; kubectl delete -f " + example + " --timeout=2m")
	l.deleteRecipe()
}

func createWithSeparateHub(t *testing.T) {
	const tenant = "management"
	hub := startLab(t)
	hub.installFairlead()
	hub.startProxies()
	pool := hub.block(endpointGuide, "1. Create an address pool and a class", "yaml")
	hub.apply(regexp.MustCompile(`(?s)  allowedConsumers:.*?---`).ReplaceAllString(pool, "---"))
	hub.createTenant(tenant, netip.MustParsePrefix(nodeSubnet), dataPlane{name: "control-planes"})

	l := hub.forTest(t)
	l.hub = startHub(t, tenant, "")
	l.startClusterAPI()
	l.startAgent(tenant, hub.hub)
	vCenter := l.startVSphere()

	l.applyRecipe(vCenter, "remote", vCenter.recipe())
	l.awaitCluster(1)
	l.deleteRecipe()
}

// The addresses of vcsim.
const (
	vCenterAddress = "127.0.0.1:8989"
	guestAPI       = "127.0.0.1:8990"
)

// vCenterSimulator is a running vcsim.
type vCenterSimulator struct {
	thumbprint string
}

// startVSphere starts vcsim and the provider.
func (l *lab) startVSphere() *vCenterSimulator {
	l.t.Helper()
	p := provider{
		name: "vsphere", dir: "capv", webhook: 9446, health: 9456, diagnostics: 9466,
		args:   []string{"--leader-elect=false", skipMigrations},
		groups: []string{infrastructureGroup},
	}
	kubetest.StartProcess(l.t, testkit.Command{
		Name: "vcsim",
		Path: filepath.Join(l.dirOf(p), "vcsim"),
		Args: []string{"-listen=" + vCenterAddress, "-guests=" + guestAPI},
	})
	l.installCRDsWith(filepath.Join(l.dirOf(p), "crd"), map[string]string{"cluster.x-k8s.io/v1beta1": "v1beta1"})
	l.startSelectedProviders([]provider{p})

	vCenter := &vCenterSimulator{}
	poll.Eventually(l.t, waitTimeout, "vcsim to listen", func(context.Context) error {
		conn, err := tls.Dial("tcp", vCenterAddress, &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			return err
		}
		digest := sha1.Sum(conn.ConnectionState().PeerCertificates[0].Raw)
		vCenter.thumbprint = strings.ReplaceAll(fmt.Sprintf("% X", digest), " ", ":")
		return conn.Close()
	})
	return vCenter
}

// recipe returns the guide's recipe for one control plane Machine in vcsim's default inventory.
func (v *vCenterSimulator) recipe() recipe {
	return recipe{
		templates:     []string{"capv/templates/cluster-template-external-loadbalancer.yaml"},
		components:    []string{"vsphere"},
		controlPlanes: 1,
		variables: map[string]string{
			"CLUSTER_CLASS_NAME":         "vsphere",
			"CONTROL_PLANE_ENDPOINT_IP":  "192.0.2.1",
			"VSPHERE_SERVER":             vCenterAddress,
			"VSPHERE_TLS_THUMBPRINT":     v.thumbprint,
			"VSPHERE_USERNAME":           "user",
			"VSPHERE_PASSWORD":           "pass",
			"VSPHERE_DATACENTER":         "DC0",
			"VSPHERE_DATASTORE":          "LocalDS_0",
			"VSPHERE_FOLDER":             "/DC0/vm",
			"VSPHERE_NETWORK":            "VM Network",
			"VSPHERE_RESOURCE_POOL":      "/DC0/host/DC0_C0/Resources",
			"VSPHERE_TEMPLATE":           "DC0_H0_VM0",
			"VSPHERE_SSH_AUTHORIZED_KEY": "ssh-ed25519 unused",
		},
	}
}

// classRecipe is like recipe, but uses the provider's ClusterClass.
func (v *vCenterSimulator) classRecipe() recipe {
	r := v.recipe()
	r.templates = []string{"capv/templates/clusterclass-template.yaml", "capv/templates/cluster-template-topology.yaml"}
	r.components = []string{"vsphere-clusterclass"}
	return r
}

func (*vCenterSimulator) virtualMachines(ctx context.Context) (map[string]virtualMachine, error) {
	_, body, err := send(ctx, http.MethodGet, "http://"+guestAPI+"/machines", nil, "")
	if err != nil {
		return nil, err
	}
	var uuids map[string]string
	if err := json.Unmarshal([]byte(body), &uuids); err != nil {
		return nil, err
	}

	vms := map[string]virtualMachine{}
	for name, uuid := range uuids {
		vms[name] = virtualMachine{name: name, providerID: "vsphere://" + uuid}
	}
	return vms, nil
}

func (*vCenterSimulator) connect(ctx context.Context, vm virtualMachine, host testcluster.Host) error {
	_, _, err := send(ctx, http.MethodPut, fmt.Sprintf("http://%s/machines/%s/%s", guestAPI, vm.name, host.IP()), nil, "")
	return err
}
