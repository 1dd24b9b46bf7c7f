package schema_test

import (
	"fmt"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// invalidSpec is an invalid spec and the substrings expected in its error.
type invalidSpec struct {
	kind, spec string
	wantErr    []string
}

const long = "a123456789012345678901234567890123456789012345678901234567890123" // 64 characters

func invalidSpecs() []invalidSpec {
	lb := func(spec string, wantErr ...string) invalidSpec {
		return invalidSpec{"cluster.x-k8s.io/v1beta1 LoadBalancer", spec, wantErr}
	}
	old := func(spec string, wantErr ...string) invalidSpec {
		return invalidSpec{"cluster.x-k8s.io/v1alpha4 LoadBalancer", spec, wantErr}
	}
	tg := func(spec string, wantErr ...string) invalidSpec {
		return invalidSpec{"fairlead.dev/v1alpha1 TargetGroup", spec, wantErr}
	}
	class := func(spec string, wantErr ...string) invalidSpec {
		return invalidSpec{"fairlead.dev/v1alpha1 LoadBalancerClass", spec, wantErr}
	}
	bgpPeer := func(fields string, wantErr ...string) invalidSpec {
		return invalidSpec{"fairlead.dev/v1alpha1 ProxyPool", `{bgp: {localASN: 1, peers: [{asn: 2, ` + fields + `}]}}`, wantErr}
	}
	pool := func(spec string, wantErr ...string) invalidSpec {
		return invalidSpec{"fairlead.dev/v1alpha1 AddressPool", spec, wantErr}
	}
	address := func(spec string, wantErr ...string) invalidSpec {
		return invalidSpec{"fairlead.dev/v1alpha1 Address", spec, wantErr}
	}
	tenant := func(spec string, wantErr ...string) invalidSpec {
		return invalidSpec{"fairlead.dev/v1alpha1 Tenant", spec, wantErr}
	}
	proxy := func(spec string, wantErr ...string) invalidSpec {
		return invalidSpec{"fairlead.dev/v1alpha1 Proxy", spec, wantErr}
	}
	endpoint := func(spec string, wantErr ...string) invalidSpec {
		return invalidSpec{"cluster.x-k8s.io/v1beta1 ClusterEndpoint", spec, wantErr}
	}
	external := func(spec string, wantErr ...string) invalidSpec {
		return invalidSpec{"controlplane.cluster.x-k8s.io/v1beta1 ExternalControlPlane", spec, wantErr}
	}
	return []invalidSpec{
		lb(`null`, "spec: Required value"),
		lb(`{role: Queen}`, "spec.role", `"ControlPlane", "Workload"`),
		lb(`{clusterName: `+long+`}`, "spec.clusterName", "63"),
		lb(`{className: a, infrastructureRef: {kind: K, name: nn}}`, "spec", "className and infrastructureRef are mutually exclusive"),
		lb(`{infrastructureRef: {kind: K}}`, "spec.infrastructureRef.name", "Required"),
		lb(`{infrastructureRef: {name: nn}}`, "spec.infrastructureRef.kind", "Required"),
		lb(`{infrastructureRef: {kind: "", name: nn}}`, "spec.infrastructureRef.kind", "at least 1"),
		lb(`{targetKind: {apiGroup: cluster.x-k8s.io}}`, "spec.targetKind.kind", "Required"),
		lb(`{endpoint: {host: a.example}}`, "spec.endpoint", "host and port must be set together: set both or neither"),
		lb(`{endpoint: {port: 443}}`, "spec.endpoint", "host and port must be set together"),
		lb(`{endpoint: {host: null, port: 443}}`, "spec.endpoint", "host and port must be set together"),
		lb(`{endpoint: {host: "a b", port: 443}}`, "spec.endpoint.host", "DNS name, such as api.example.com, or an IP address"),
		lb(`{endpoint: {host: a.example, port: 65536}}`, "spec.endpoint.port", "65535"),
		lb(`{alternateEndpoints: [{host: a.example}]}`, "spec.alternateEndpoints[0]", "host and port must be set together"),
		lb(`{selector: {matchExpressions: [{key: a, operator: Like, values: [b]}]}}`, "spec.selector.matchExpressions[0].operator", `"In", "NotIn", "Exists", "DoesNotExist"`),
		lb(`{selector: {matchExpressions: [{key: a, operator: In}]}}`, "spec.selector.matchExpressions[0]", "operators In and NotIn need values"),
		lb(`{selector: {matchExpressions: [{key: a, operator: Exists, values: [b]}]}}`, "spec.selector.matchExpressions[0]", "Exists and DoesNotExist take none"),
		lb(`{ports: [{port: 0}]}`, "spec.ports[0].port", "greater than or equal to 1"),
		lb(`{ports: [{port: 65536}]}`, "spec.ports[0].port", "65535"),
		lb(`{ports: [{targetPort: 80}]}`, "spec.ports[0].port", "Required"),
		lb(`{ports: [{port: 80, targetPort: 70000}]}`, "spec.ports[0].targetPort", "65535"),
		lb(`{ports: [{port: 80, protocol: ICMP}]}`, "spec.ports[0].protocol", `"TCP", "UDP", "SCTP"`),
		lb(`{ports: [{port: 80}, {port: 80, protocol: TCP}]}`, "spec.ports[1]", "Duplicate"),
		lb(`{ports: [{port: 80, mode: UDP}]}`, "spec.ports[0].mode", "mode UDP requires protocol UDP, and all other modes require protocol TCP"),
		lb(`{ports: [{port: 80, protocol: SCTP, mode: HTTP}]}`, "spec.ports[0].mode", "all other modes require protocol TCP"),
		lb(`{ports: [{port: 80, mode: Gopher}]}`, "spec.ports[0].mode", `"HTTPS"`),
		lb(`{ports: [{port: 80, tls: {certificateRefs: [{name: c}]}}]}`, "spec.ports[0].tls", "tls requires mode HTTPS or TLS"),
		lb(`{ports: [{port: 80, mode: TLS, tls: {certificateRefs: []}}]}`, "spec.ports[0].tls.certificateRefs", "at least 1"),
		lb(`{healthCheck: {port: 80}}`, "spec.healthCheck.type", "Required"),
		lb(`{healthCheck: {type: Ping}}`, "spec.healthCheck.type", `"TCP", "HTTP", "HTTPS", "None"`),
		lb(`{healthCheck: {type: HTTP, path: readyz}}`, "spec.healthCheck.path", "^/"),
		lb(`{healthCheck: {type: TCP, path: /}}`, "spec.healthCheck.path", "path requires type HTTP or HTTPS"),
		lb(`{healthCheck: {type: TCP, additionalStatusCodes: [404]}}`, "spec.healthCheck.additionalStatusCodes", "additionalStatusCodes requires type HTTP or HTTPS"),
		lb(`{healthCheck: {type: HTTP, additionalStatusCodes: [99]}}`, "spec.healthCheck.additionalStatusCodes[0]", "100"),
		lb(`{healthCheck: {type: TCP, port: -1}}`, "spec.healthCheck.port", "1"),
		lb(`{healthCheck: {type: TCP, interval: 1d}}`, "spec.healthCheck.interval", "interval must be a duration between 100ms and 1h, such as 2s"),
		lb(`{healthCheck: {type: TCP, interval: 1ms}}`, "spec.healthCheck.interval", "between 100ms and 1h"),
		lb(`{healthCheck: {type: TCP, timeout: soon}}`, "spec.healthCheck.timeout", "timeout must be a duration between 10ms and 1m, such as 1s"),
		lb(`{healthCheck: {type: TCP, timeout: 5}}`, "spec.healthCheck.timeout", "string"),
		lb(`{healthCheck: {type: TCP, healthyThreshold: 101}}`, "spec.healthCheck.healthyThreshold", "100"),
		lb(`{healthCheck: {type: TCP, unhealthyThreshold: 101}}`, "spec.healthCheck.unhealthyThreshold", "100"),
		lb(`{machineHooks: {type: Prayer}}`, "spec.machineHooks.type", `"PreDrain", "PreTerminate", "None"`),
		lb(`{machineHooks: {maxWait: 1y}}`, "spec.machineHooks.maxWait", "maxWait must be a duration between 0s and 720h, such as 10m"),
		lb(`{machineHooks: {onMaxWait: Panic}}`, "spec.machineHooks.onMaxWait", `"Release", "Block"`),
		lb(`{addresses: [my-address]}`, "spec.addresses", "addresses must be IP addresses, such as 192.0.2.7"),
		lb(`{addresses: [192.0.2.300]}`, "spec.addresses", "addresses must be IP addresses"),
		lb(`{clusterName: team-b/b}`, "spec.clusterName", "clusterName must be the name of a Cluster"),
		lb(`{ipFamilyPolicy: Both}`, "spec.ipFamilyPolicy", `"SingleStack"`),
		lb(`{ipFamilies: [IPv5]}`, "spec.ipFamilies[0]", `"IPv4", "IPv6"`),
		lb(`{ipFamilies: [IPv4, IPv4]}`, "spec.ipFamilies", "ipFamilies must not contain duplicates"),
		lb(`{sourceRanges: [192.0.2.1]}`, "spec.sourceRanges", "sourceRanges must be CIDRs, such as 192.0.2.0/24"),
		lb(`{sessionAffinity: Cookie}`, "spec.sessionAffinity", `"None", "ClientIP"`),
		lb(`{sessionAffinityTimeout: 25h}`, "spec.sessionAffinityTimeout", "between 1s and 24h, such as 3h"),
		lb(`{forwarding: Tunnel}`, "spec.forwarding", `"NAT", "ProbeDirect", "Direct"`),
		lb(`{trafficDistribution: PreferSamePlanet}`, "spec.trafficDistribution", `"PreferSameZone"`),
		lb(`{proxyProtocol: V3}`, "spec.proxyProtocol", `"V1", "V2"`),
		lb(`{drainTimeout: 1d}`, "spec.drainTimeout", "drainTimeout must be a duration between 0s and 720h, such as 5m"),
		lb(`{drainTimeout: -1s}`, "spec.drainTimeout", "between 0s and 720h"),
		lb(`{drainTimeout: 9999999999h}`, "spec.drainTimeout", "between 0s and 720h"),
		lb(`{idleTimeout: forever}`, "spec.idleTimeout", "idleTimeout must be a duration between 0s and 720h, such as 1h"),
		old(`{drainTimeout: 1d}`, "spec.drainTimeout", "drainTimeout must be a duration between 0s and 720h, such as 5m"),
		old(`{endpoint: {host: a.example}}`, "spec.endpoint", "host and port must be set together"),

		tg(`{targets: [{name: a}]}`, "spec.targets[0].uid", "Required"),
		tg(`{targets: [{name: "", uid: u}]}`, "spec.targets[0].name", "at least 1"),
		tg(`{targets: [{name: a, uid: u}, {name: a, uid: v}]}`, "spec.targets[1]", "Duplicate"),
		tg(`{targets: [{name: a, uid: u, weight: 257}]}`, "spec.targets[0].weight", "256"),
		tg(`{targets: [{name: a, uid: u, weight: -1}]}`, "spec.targets[0].weight", "0"),
		tg(`{targets: [{name: a, uid: u, state: Resting}]}`, "spec.targets[0].state", `"Serving", "Draining"`),
		tg(`{targets: [{name: a, uid: u, drainTimeout: 1d}]}`, "spec.targets[0].drainTimeout", "drainTimeout must be a duration between 0s and 720h, such as 5m"),
		tg(`{healthCheck: {type: TCP, interval: 1d}}`, "spec.healthCheck.interval", "interval must be a duration"),

		bgpPeer(`address: 192.0.2.1, holdTime: 1s`, "spec.bgp.peers[0].holdTime", "holdTime must be a duration"),
		bgpPeer(`address: 192.0.2.1, restartTime: 2h`, "spec.bgp.peers[0].restartTime", "restartTime must be a duration"),
		{"fairlead.dev/v1alpha1 ProxyPool", `{bgp: {localASN: 1, communities: [x], peers: [{asn: 2, address: 192.0.2.1}]}}`, []string{"spec.bgp.communities", "each community must be"}},
		class(`{proxy: {pool: a}, addressPools: [a], ingress: {domain: Example.com}}`, "spec.ingress.domain", "domain must be a DNS name"),
		{"fairlead.dev/v1alpha1 Route", `{className: a, virtualHosts: [{rules: [{timeout: -1s}]}]}`, []string{"timeout must be a duration between 0s and 720h, such as 30s"}},
		{"fairlead.dev/v1alpha1 Route", `{className: a, virtualHosts: [{rules: [{idleTimeout: 1ms}]}]}`, []string{"idleTimeout must be a duration between 1s and 720h"}},
		{"fairlead.dev/v1alpha1 Route", `{className: a, backends: [{name: a, selector: {a: b}, port: 1, connectTimeout: 1h}]}`, []string{"connectTimeout must be a duration"}},
		{"fairlead.dev/v1alpha1 Route", `{className: a, backends: [{name: a, selector: {a: b}, port: 1, balancing: {slowStart: 1h}}]}`, []string{"slowStart must be a duration between 1s and 30m"}},
		bgpPeer(`address: router`, "spec.bgp.peers[0].address", "must be a unicast IP address"),
		bgpPeer(`address: 192.0.2.1, bfd: {}, restartTime: 30s`, "spec.bgp.peers[0]", "set only one of bfd and restartTime"),

		class(`{proxy: {pool: edge}, ingress: {trustedProxies: [0.0.0.0/0]}}`, "spec.ingress.trustedProxies", "trustedProxies must be CIDRs"),
		class(`{proxy: {pool: edge}, ingress: {acceptProxyProtocol: true}}`, "spec.ingress", "clientAddressHeader need trustedProxies"),
		class(`{proxy: {pool: edge, sourceIP: Forge}}`, "spec.proxy.sourceIP", `"Direct", "Preserve", "Masquerade"`),
		class(`{proxy: {pool: edge, targetRanges: [{cidrs: [10.1.0.4]}]}}`, "spec.proxy.targetRanges[0].cidrs", "cidrs must be CIDRs"),
		class(`null`, "spec", "Required"),
		class(`{}`, "spec", "set exactly one of proxy, service, contour, infrastructureTemplate and hooksOnly"),
		class(`{proxy: {pool: edge}, service: {type: ClusterIP}}`, "spec", "set exactly one of"),
		class(`{proxy: {}}`, "spec.proxy.pool", "Required"),
		class(`{proxy: {pool: edge, announce: ARP}}`, "spec.proxy.announce", `"Layer2", "BGP", "None"`),
		class(`{service: {type: NodePort}}`, "spec.service.type", `"LoadBalancer", "ClusterIP"`),
		class(`{infrastructureTemplate: {kind: K}}`, "spec.infrastructureTemplate.name", "Required"),
		class(`{contour: {defaultCertificateSecret: default}}`, "spec.contour.defaultCertificateSecret", "should match"),
		class(`{hooksOnly: {}}`, "spec.hooksOnly.infrastructureRef", "Required"),
		class(`{proxy: {pool: edge}, defaults: {drainTimeout: 1d}}`, "spec.defaults.drainTimeout", "drainTimeout must be a duration"),
		class(`{proxy: {pool: edge}, defaults: {healthCheck: {type: TCP, path: /}}}`, "spec.defaults.healthCheck.path", "path requires type"),

		pool(`null`, "spec", "Required"),
		{"fairlead.dev/v1alpha1 MultiClusterService", `{className: a}`, []string{"spec", "set exactly one of layer4 and http"}},
		{"fairlead.dev/v1alpha1 MultiClusterService", `{className: a, http: {hostnames: [a]}, members: [{tenant: a, kind: Service, namespace: a, name: a}]}`, []string{"spec.members", "layer4 requires members of kind Service"}},
		{"fairlead.dev/v1alpha1 MultiClusterService", `{className: a, layer4: {ports: [{port: 1}]}, members: [{tenant: a, kind: Service, namespace: a, name: a, hostname: a}]}`, []string{"spec.members[0].hostname", "hostname requires kind"}},
		{"fairlead.dev/v1alpha1 MultiClusterService", `{className: a, layer4: {ports: [{port: 1}], addresses: [a]}}`, []string{"spec.layer4.addresses", "addresses must be IP addresses"}},
		{"fairlead.dev/v1alpha1 MultiClusterService", `{className: a, layer4: {ports: [{port: 1}], sourceRanges: [a]}}`, []string{"spec.layer4.sourceRanges", "sourceRanges must be CIDRs"}},
		{"fairlead.dev/v1alpha1 DNSZone", `{zone: example.com, ownerID: a, allow: []}`, []string{"spec", "set exactly one of rfc2136, powerDNS, route53 and externalDNS"}},
		{"fairlead.dev/v1alpha1 DNSZone", `{zone: example.com., ownerID: a, allow: [], externalDNS: {}}`, []string{"spec.zone", "zone must be a DNS name"}},
		{"fairlead.dev/v1alpha1 DNSZone", `{zone: example.com, ownerID: a, allow: [], rfc2136: {server: "a:53"}}`, []string{"spec.rfc2136", "set exactly one of tsig and gssTSIG"}},
		pool(`{dhcp: {proxyPool: a, clientID: a, leases: 1}, granularity: Port}`, "spec", "granularity must be Address or unset when dhcp is set"),
		pool(`{ipam: {namespace: a}}`, "spec.ipam", "set ipv4PoolRef, ipv6PoolRef or both"),
		pool(`{ipam: {namespace: a, ipv4PoolRef: {apiGroup: a, kind: A, name: a}}, granularity: Port}`, "spec", "granularity must be Address or unset when ipam is set"),
		pool(`{}`, "spec", "set exactly one of ranges, proxyHosts, dhcp and ipam"),
		pool(`{ranges: [192.0.2.0/26], proxyHosts: {pool: edge, ports: 1-2}}`, "spec", "set exactly one of ranges, proxyHosts, dhcp and ipam"),
		pool(`{ranges: []}`, "spec.ranges", "at least 1"),
		pool(`{ranges: [192.0.2.1]}`, "spec.ranges", "each range must be a CIDR, such as 192.0.2.0/26, or two addresses of one family, such as 192.0.2.128-192.0.2.140"),
		pool(`{ranges: [192.0.2.1-fd00::1]}`, "spec.ranges", "two addresses of one family"),
		pool(`{ranges: [192.0.2.0/33]}`, "spec.ranges", "must be a CIDR"),
		pool(`{proxyHosts: {pool: edge, ports: 100-99}}`, "spec.proxyHosts.ports", "ports must be a range within 1 to 65535, such as 20000-29999"),
		pool(`{proxyHosts: {pool: edge, ports: all}}`, "spec.proxyHosts.ports", "such as 20000-29999"),
		pool(`{proxyHosts: {pool: edge, ports: 1-70000}}`, "spec.proxyHosts.ports", "65535"),
		pool(`{proxyHosts: {pool: Edge_1, ports: 1-2}}`, "spec.proxyHosts.pool", "pool must consist of lowercase letters, digits, hyphens and dots"),
		pool(`{proxyHosts: {pool: edge, ports: 1-2}, granularity: Address}`, "spec", "granularity must be Port or unset when proxyHosts is set"),
		pool(`{proxyHosts: {pool: edge, ports: 1-2}, sharingPolicy: Namespace}`, "spec", "with Port granularity or proxyHosts, sharingPolicy must be Any or unset"),
		pool(`{ranges: [192.0.2.0/26], granularity: Port, sharingPolicy: None}`, "spec", "sharingPolicy must be Any or unset"),
		pool(`{proxyHosts: {pool: edge, ports: 1-2}, takeOverOnly: true}`, "spec", "takeOverOnly requires ranges"),
		pool(`{ranges: [192.0.2.0/26], reservedPorts: [80]}`, "spec", "reservedPorts requires Port granularity"),
		pool(`{proxyHosts: {pool: edge, ports: 1-2}, externalLoadBalancer: {}}`, "spec", "externalLoadBalancer requires ranges, and excludes nat"),
		pool(`{ranges: [192.0.2.0/26], externalLoadBalancer: {}, takeOverOnly: true}`, "spec", "externalLoadBalancer excludes takeOverOnly"),
		pool(`{ranges: [192.0.2.0/26], granularity: Bit}`, "spec.granularity", `"Address", "Port"`),
		pool(`{ranges: [192.0.2.0/26], sharingPolicy: Never}`, "spec.sharingPolicy", `"None", "Namespace", "Any"`),
		pool(`{ranges: [192.0.2.0/26], maxPerTenant: -1}`, "spec.maxPerTenant", "0"),
		pool(`{ranges: [192.0.2.0/26], quarantine: 1d}`, "spec.quarantine", "quarantine must be a duration between 0s and 720h, such as 1m"),
		pool(`{ranges: [192.0.2.0/26], unreachableProxyPolicy: Wait}`, "spec.unreachableProxyPolicy", `"Retain", "Release"`),
		pool(`{ranges: [192.0.2.0/26], allowedConsumers: {tenants: {matchExpressions: [{key: a, operator: In}]}}}`, "spec.allowedConsumers.tenants.matchExpressions[0]", "operators In and NotIn need values"),

		address(`{address: x, pool: p, phase: Allocated}`, "spec.address", "address must be an IP address"),
		address(`{address: 192.0.2.1, pool: p, phase: Gone}`, "spec.phase", `"Allocated", "Releasing", "Moved"`),
		address(`{address: 192.0.2.1, pool: p, phase: Allocated, holders: [{namespace: aa, name: bb, ports: [80]}]}`, "spec.holders[0].ports[0]", "string"),
		address(`{address: 192.0.2.1, pool: p, phase: Allocated, holders: [{namespace: aa, name: bb, ports: ["80"]}]}`, "spec.holders[0].ports[0]", "TCP|UDP|SCTP"),
		address(`{address: 192.0.2.1, pool: p, phase: Allocated, releasingSince: yesterday}`, "spec.releasingSince", "must be a time, such as 2026-01-02T03:04:05Z"),

		tenant(`{namespace: Prod}`, "spec.namespace", "namespace must be a DNS label: lowercase letters, digits and hyphens, such as prod-eu"),
		tenant(`{targetCIDRs: [10.1.0.4]}`, "spec.targetCIDRs", "targetCIDRs must be CIDRs, such as 10.1.0.0/16"),
		tenant(`{classes: [a, a]}`, "spec.classes[1]", "Duplicate"),
		tenant(`{classReplacements: [{from: a, to: b}, {from: b, to: a}]}`, "spec.classReplacements", "a class cannot both replace another and be replaced"),
		tenant(`{quota: {loadBalancers: -1}}`, "spec.quota.loadBalancers", "0"),
		tenant(`{quota: {targets: many}}`, "spec.quota.targets", "integer"),

		proxy(`{}`, "spec.pool", "Required"),
		proxy(`null`, "spec", "Required"),
		proxy(`{pool: edge, fenced: {by: me}}`, "spec.fenced.reason", "Required"),

		external(`{controlPlaneEndpoint: {host: "https://a.example", port: 6443}}`, "spec.controlPlaneEndpoint.host", "DNS name, such as api.example.com, or an IP address"),
		external(`{controlPlaneEndpoint: {host: a.example}}`, "spec.controlPlaneEndpoint.port", "Required"),
		external(`{clusterUID: ""}`, "spec.clusterUID", "at least 1"),
		endpoint(`{cluster: team-b/b, host: a.example, port: 6443, type: apiserver}`, "spec.cluster", "cluster must be the name of a Cluster"),
		endpoint(`{cluster: a, serviceRef: {name: team-b/b}, type: apiserver}`, "spec.serviceRef.name", "must be the name of a Service"),
		endpoint(`null`, "spec: Required value"),
		endpoint(`{host: a.example, port: 6443, type: apiserver}`, "spec.cluster", "Required"),
		endpoint(`{cluster: a, port: 6443, type: apiserver}`, "spec", "host and port must be set together: set both, or use serviceRef instead"),
		endpoint(`{cluster: a, host: a.example, type: apiserver}`, "spec", "host and port must be set together"),
		endpoint(`{cluster: a, type: apiserver}`, "spec", "either host and port or serviceRef is required"),
		endpoint(`{cluster: a, host: a.example, port: 6443, serviceRef: {name: api}, type: apiserver}`, "spec", "host/port and serviceRef are mutually exclusive"),
		endpoint(`{cluster: a, host: a.example, serviceRef: {name: api}, type: apiserver}`, "spec", "host and port must be set together", "are mutually exclusive"),
		endpoint(`{cluster: a, serviceRef: {port: 6443}, type: apiserver}`, "spec.serviceRef.name", "Required"),
		endpoint(`{cluster: a, serviceRef: {name: ""}, type: apiserver}`, "spec.serviceRef.name", "at least 1"),
		endpoint(`{cluster: a, serviceRef: {name: `+long+`}, type: apiserver}`, "spec.serviceRef.name", "63"),
		endpoint(`{cluster: a, serviceRef: {name: api, port: 0}, type: apiserver}`, "spec.serviceRef.port", "port must be the name of one of the Service's ports, or its number, from 1 to 65535"),
		endpoint(`{cluster: a, serviceRef: {name: api, port: 65536}, type: apiserver}`, "spec.serviceRef.port", "from 1 to 65535"),
		endpoint(`{cluster: a, serviceRef: {name: api, port: ""}, type: apiserver}`, "spec.serviceRef.port", "port must be the name"),
		endpoint(`{cluster: a, serviceRef: {name: api, port: `+long+`}, type: apiserver}`, "spec.serviceRef.port", "port must be the name"),
		endpoint(`{cluster: a, serviceRef: {name: api, port: 64.43}, type: apiserver}`, "spec.serviceRef.port"),
		endpoint(`{cluster: a, host: a.example, port: 6443}`, "spec.type", "Required"),
		endpoint(`{cluster: a, host: a.example, port: 6443, type: konnectivity}`, "spec.type", `"apiserver", "ExternalControlPlaneEndpoint"`),
		endpoint(`{cluster: a, host: "https://a.example", port: 6443, type: apiserver}`, "spec.host", "DNS name, such as api.example.com, or an IP address"),
		endpoint(`{cluster: a, host: a.example, port: 0, type: apiserver}`, "spec.port", "greater than or equal to 1"),
	}
}

func testInvalidSpecs(t *testing.T, h *hub) {
	namespace := h.namespace(t)
	for _, r := range invalidSpecs() {
		version, kind, _ := strings.Cut(r.kind, " ")
		t.Run(kind+" "+r.spec, func(t *testing.T) {
			u := kubetest.Parse(t, fmt.Sprintf("apiVersion: %s\nkind: %s\nmetadata: {name: x}\nspec: %s", version, kind, r.spec))
			_, err := h.resource(t, u, namespace).Create(t.Context(), u, metav1.CreateOptions{})
			checkInvalid(t, err, r.wantErr...)
		})
	}
}

func checkInvalid(t *testing.T, err error, wantErr ...string) {
	t.Helper()
	if !apierrors.IsInvalid(err) {
		t.Fatalf("got %v, want an Invalid error", err)
	}
	// Older API servers print the type of an object in place of its value.
	message := strings.ReplaceAll(err.Error(), `Invalid value: "object": `, "Invalid value: ")
	for _, s := range wantErr {
		if !strings.Contains(message, s) {
			t.Errorf("error does not contain %q: %v", s, err)
		}
	}
}

// invalidNames maps manifests with invalid names to the expected error.
func invalidNames() map[string]string {
	return map[string]string{
		"apiVersion: cluster.x-k8s.io/v1beta1\nkind: LoadBalancer\nmetadata: {name: " + long + "}\nspec: {}":     "metadata.name must be at most 63 characters because it is used as a label value",
		"apiVersion: cluster.x-k8s.io/v1alpha4\nkind: LoadBalancer\nmetadata: {name: " + long + "}\nspec: {}":    "metadata.name must be at most 63 characters",
		"apiVersion: fairlead.dev/v1alpha1\nkind: Proxy\nmetadata: {name: " + long + "}\nspec: {pool: p}":        "metadata.name must be at most 63 characters",
		"apiVersion: fairlead.dev/v1alpha1\nkind: Tenant\nmetadata: {name: " + long + "}\nspec: {namespace: ns}": "metadata.name must be at most 63 characters",
		"apiVersion: fairlead.dev/v1alpha1\nkind: Tenant\nmetadata: {name: prod.eu}\nspec: {}":                   "metadata.name must not contain dots unless spec.namespace is set",
		"apiVersion: fairlead.dev/v1alpha1\nkind: Tenant\nmetadata: {name: prod.eu}":                             "metadata.name must not contain dots",

		"apiVersion: fairlead.dev/v1alpha1\nkind: AddressPool\nmetadata: {name: " + long + "}\n" +
			"spec: {ipam: {namespace: a, ipv4PoolRef: {apiGroup: a, kind: A, name: a}}}": "the name of a pool with spec.ipam must have at most 63 characters",
	}
}

// testNames checks that names are rejected if they cannot be used as a label value or namespace.
func testNames(t *testing.T, h *hub) {
	namespace := h.namespace(t)
	for manifest, wantErr := range invalidNames() {
		u := kubetest.Parse(t, manifest)
		_, err := h.resource(t, u, namespace).Create(t.Context(), u, metav1.CreateOptions{})
		checkInvalid(t, err, wantErr)
	}
	for _, manifest := range []string{
		"apiVersion: cluster.x-k8s.io/v1beta1\nkind: LoadBalancer\nmetadata: {name: " + long[:63] + "}\nspec: {}",
		"apiVersion: fairlead.dev/v1alpha1\nkind: Tenant\nmetadata: {name: prod.eu}\nspec: {namespace: prod-eu}",
		"apiVersion: fairlead.dev/v1alpha1\nkind: Tenant\nmetadata: {name: bare}",
	} {
		u := kubetest.Parse(t, manifest)
		h.createWithStatus(t, namespace, u)
	}
}

func repeat(n int, f func(i int) any) []any {
	out := make([]any, n)
	for i := range out {
		out[i] = f(i)
	}
	return out
}

// testSizeLimits checks that the API server rejects overlong lists, which would use memory in every
// manager and proxy.
func testSizeLimits(t *testing.T, h *hub) {
	namespace := h.namespace(t)
	ip := func(i int) any { return fmt.Sprintf("10.%d.%d.%d", i>>16, i>>8&255, i&255) }
	cidr := func(i int) any { return fmt.Sprint(ip(i), "/32") }
	name := func(i int) any { return fmt.Sprintf("name-%d", i) }
	for _, test := range []struct {
		kind, path string
		value      any
	}{
		{"cluster.x-k8s.io/v1beta1 LoadBalancer", "ports", repeat(1001, func(i int) any { return map[string]any{"port": int64(i + 1)} })},
		{"cluster.x-k8s.io/v1beta1 LoadBalancer", "addresses", repeat(9, ip)},
		{"cluster.x-k8s.io/v1beta1 LoadBalancer", "sourceRanges", repeat(2001, cidr)},
		{"cluster.x-k8s.io/v1beta1 LoadBalancer", "alternateEndpoints", repeat(17, func(int) any { return map[string]any{"host": "a.example", "port": int64(1)} })},
		{"fairlead.dev/v1alpha1 TargetGroup", "targets", repeat(101, func(i int) any { return map[string]any{"name": name(i), "uid": "u"} })},
		{"fairlead.dev/v1alpha1 Tenant", "targetCIDRs", repeat(65, cidr)},
		{"fairlead.dev/v1alpha1 Tenant", "hostnames", repeat(257, name)},
		{"fairlead.dev/v1alpha1 AddressPool", "ranges", repeat(65, cidr)},
	} {
		version, kind, _ := strings.Cut(test.kind, " ")
		t.Run(kind+" "+test.path, func(t *testing.T) {
			u := kubetest.Parse(t, fmt.Sprintf("apiVersion: %s\nkind: %s\nmetadata: {name: x}\nspec: {}", version, kind))
			u.Object["spec"] = map[string]any{test.path: test.value}
			_, err := h.resource(t, u, namespace).Create(t.Context(), u, metav1.CreateOptions{})
			checkInvalid(t, err, "spec."+test.path, "must have at most")
			// A list of exactly the maximum size must be accepted and fit the CEL cost budget.
			u.Object["spec"] = map[string]any{test.path: test.value.([]any)[1:]}
			if _, err := h.resource(t, u, namespace).Create(t.Context(), u, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}); err != nil {
				t.Error(err)
			}
		})
	}
}

// testCostliestPorts checks that validating the longest allowed spec.ports stays within the API
// server's CEL cost budget.
func testCostliestPorts(t *testing.T, h *hub) {
	u := kubetest.Parse(t, "apiVersion: cluster.x-k8s.io/v1beta1\nkind: LoadBalancer\nmetadata: {name: x}")
	u.Object["spec"] = map[string]any{"ports": repeat(1000, func(i int) any {
		return map[string]any{"port": int64(i + 1), "name": fmt.Sprintf("%s%03d", strings.Repeat("a", 60), i), "mode": "HTTPS",
			"tls": map[string]any{"certificateRefs": repeat(1, func(i int) any { return map[string]any{"name": fmt.Sprintf("c%d", i)} })}}
	})}
	h.createWithStatus(t, h.namespace(t), u)
}
