package migrate

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// kubeVIPPod returns a static Pod that holds 192.0.2.10, with further environment variables set to true.
func kubeVIPPod(name string, enabled ...string) string {
	env := "{name: address, value: 192.0.2.10}"
	for _, variable := range enabled {
		env += fmt.Sprintf(`, {name: %s, value: "true"}`, variable)
	}
	return fmt.Sprintf("{apiVersion: v1, kind: Pod, metadata: {namespace: kube-system, name: %s}, "+
		"spec: {containers: [{name: main, image: example.com/kube-vip:v1.2.3, env: [%s]}]}}\n", name, env)
}

// hubOnSubnet returns a hub with one proxy in the pool edge, which has the given address.
func hubOnSubnet(address string) *Hub {
	proxy := &v1alpha1.Proxy{Spec: v1alpha1.ProxySpec{Pool: "edge"}}
	proxy.Status.Announcement = &v1alpha1.ProxyAnnouncement{Links: []v1alpha1.HostLink{{Address: address}}}
	return &Hub{Proxies: []*v1alpha1.Proxy{proxy}}
}

func TestCheckReportsVirtualIPOfControlPlane(t *testing.T) {
	arp := kubeVIPPod("kube-vip-1", "cp_enable")
	near := hubOnSubnet("192.0.2.5/24")
	own := hubOnSubnet("192.0.2.5/24")
	own.OwnEndpoints = sets.New(netip.MustParseAddr("192.0.2.10"))
	serving := hubOnSubnet("192.0.2.5/24")
	serving.Addresses = []*v1alpha1.Address{{
		Spec: v1alpha1.AddressSpec{Address: "192.0.2.10", Holders: []v1alpha1.Holder{{Namespace: "fairlead-system", Name: "prod-us"}}},
	}}
	serving.ControlPlanes = sets.New("fairlead-system/prod-us")

	for name, test := range map[string]struct {
		manifests, endpoint string
		hub                 *Hub
		want                State
		says                string
	}{
		"on the proxies' subnet": {manifests: arp, hub: near, want: Changes, says: "pool edge can announce"},
		"on another subnet":      {manifests: arp, hub: hubOnSubnet("10.0.0.5/24"), want: Blocked, says: "no proxy's subnet (10.0.0.0/24)"},
		"without a hub":          {manifests: arp, want: Changes, says: "was not checked"},
		"of the hub itself":      {manifests: arp, hub: own, want: Blocked, says: "the hub's own endpoint"},
		"on several nodes":       {manifests: arp + "---\n" + kubeVIPPod("kube-vip-2", "cp_enable"), want: Changes, says: "kube-vip-2"},
		"beside Services":        {manifests: kubeVIPPod("both", "cp_enable", "svc_enable"), want: Changes, says: "also serves Services"},
		"by BGP":                 {manifests: kubeVIPPod("bgp", "cp_enable", "bgp_enable"), hub: near, want: Blocked, says: "No proxy has a BGP session"},
		"held outside of Pods":   {endpoint: "192.0.2.10:6443", hub: near, want: Changes, says: "keepalived on a host"},
		"after the takeover":     {endpoint: "192.0.2.10:6443", hub: serving, want: Ready, says: "fairlead-system/prod-us"},
		"allocated to a Service": {manifests: arp, hub: &Hub{Addresses: serving.Addresses}, want: Blocked, says: "no control plane's"},
		"in a KubeadmControlPlane": {
			manifests: "{apiVersion: controlplane.cluster.x-k8s.io/v1beta2, kind: KubeadmControlPlane, metadata: {namespace: default, name: prod}, " +
				fmt.Sprintf("spec: {kubeadmConfigSpec: {files: [{content: %q}]}}}", arp),
			want: Changes, says: "KubeadmControlPlane default/prod",
		},
	} {
		t.Run(name, func(t *testing.T) {
			objects := readText(t, test.manifests+"\n---\n"+ingressYAML("a/shop", "", "shop.example.com"))
			objects.Endpoint = test.endpoint
			objects.Hub = test.hub

			planes := Check(objects).ControlPlanes
			if len(planes) != 1 {
				t.Fatalf("got %+v, want one control plane", planes)
			}
			wantStates(t, planes, map[string]State{"192.0.2.10:6443": test.want})
			if text := fmt.Sprint(planes[0].Findings); !strings.Contains(text, test.says) {
				t.Errorf("got %s, want %q", text, test.says)
			}
		})
	}
}

func TestCheckFindsNoControlPlaneWithoutVirtualIP(t *testing.T) {
	objects := readText(t, kubeVIPPod("services", "svc_enable")+`---
apiVersion: v1
kind: Pod
metadata: {namespace: kube-system, name: kube-apiserver-1, labels: {component: kube-apiserver}}
status: {hostIP: 192.0.2.11}
`)
	objects.Endpoint = "192.0.2.11:6443"
	if planes := Check(objects).ControlPlanes; len(planes) != 0 {
		t.Errorf("got %+v, want no control plane", planes)
	}
}
