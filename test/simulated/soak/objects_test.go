//go:build e2e || long

package soak

import (
	"context"
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"strings"

	"fairlead.dev/fairlead/test/framework/lan"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/util/cert"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// Faults apply to the cluster of tenant. neighbor is a second cluster, and hubNamespace has LoadBalancers that
	// no agent manages.
	tenant, neighbor, hubNamespace = "shop", "blog", "default"

	// The Secret rotated has newPassword while the guarded objects are restricted.
	user, password, newPassword = "ann", "secret", "fresh"
	// guardedServices is high enough that most proxies have the address of one.
	guardedServices = 3
	// The source ranges of the guarded Services allow only these clients.
	allowedIPv4, allowedIPv6 = "10.3.0.77", "fd03:77::1"

	// Each UDP request leaves a flow. With the default timeout, those would take 40% of connectionQuota, and their
	// client would be the heaviest user when the noisy neighbor reaches it.
	shortIdleTimeout = "fairlead.dev/idle-timeout: 30s"

	// domain is that of the class shared, on whose address both clusters have Ingresses.
	domain = "lb.test"
)

func (w *world) class() string {
	return map[Entry]string{ARP: "layer2", BGP: "bgp", External: "cloud"}[w.topology.Entry]
}

// proxySettings returns the spec.proxy of a class.
func (w *world) proxySettings() string {
	if w.topology.Entry == BGP {
		return "{pool: edge, announce: BGP}"
	}
	return "{pool: edge}"
}

// scarceAddress returns the address that goes from the tenant to hubNamespace. Behind an external load balancer,
// it is internal. Each cycle has a new one, because no tenant can take an address that is reserved for the hub.
func (w *world) scarceAddress() string {
	prefixes := map[Entry][2]string{
		ARP:      {"10.1.15.", "fd01::2:"},
		BGP:      {"10.9.1.", "fd09:1::"},
		External: {"198.19.1.", "fd19:1::"},
	}[w.topology.Entry]
	prefix := prefixes[0]
	if w.topology.IPv6 {
		prefix = prefixes[1]
	}
	return fmt.Sprint(prefix, 100+w.scarceCycles%100)
}

func (w *world) scarceClass() string {
	var pool string
	if w.topology.Entry == External {
		pool = "externalLoadBalancer: " + lan.CloudSettings
	}
	const manifests = `
{kind: AddressPool, metadata: {name: scarce}, spec: {allowedConsumers: {namespaceSelector: {}}, ranges: ["%[1]s-%[1]s"], %[2]s}}
{kind: LoadBalancerClass, metadata: {name: scarce}, spec: {addressPools: [scarce], proxy: %[3]s}}`
	return fmt.Sprintf(manifests, w.scarceAddress(), pool, w.proxySettings())
}

func (w *world) sharedClass() string {
	const manifests = `
{kind: LoadBalancerClass, metadata: {name: shared}, spec: {addressPools: [%s], proxy: %s, ingress: {domain: %s, sharedLoadBalancer: ingress}}}
{apiVersion: cluster.x-k8s.io/v1beta1, kind: LoadBalancer, metadata: {name: ingress, namespace: fairlead-system}, ` +
		`spec: {className: shared, %s, ports: [{name: http, port: 80, mode: HTTP}, {name: https, port: 443, mode: HTTPS}]}}`
	return fmt.Sprintf(manifests, w.class(), w.proxySettings(), domain, w.family())
}

func (w *world) family() string {
	if w.topology.IPv6 {
		return "ipFamilies: [IPv6]"
	}
	return "ipFamilies: [IPv4]"
}

func (w *world) service(name, annotations string, fields ...string) string {
	return lan.Service(name, lan.HTTPPort, annotations, strings.Join(append(fields, w.family()), ", "))
}

// ingress returns the manifests of an Ingress for the path /NAME of any host, and of its Service.
func (w *world) ingress(name, annotations string) string {
	return strings.Replace(lan.Ingress(name, "/"+name, annotations), "spec: {selector", "spec: {"+w.family()+", selector", 1)
}

func hostnameOf(name, owner string) string { return name + "." + owner + "." + domain }

// sharedIngress is like ingress, for a hostname with HTTPS on the shared address.
func (w *world) sharedIngress(name, owner, annotations string) string {
	rules := fmt.Sprintf("tls: [{hosts: [%[1]s], secretName: certificate}], rules: [{host: %[1]s, ", hostnameOf(name, owner))
	return strings.Replace(w.ingress(name, "fairlead.dev/class: shared, "+annotations), "rules: [{", rules, 1)
}

func basicAuth(secret string) string {
	return "nginx.ingress.kubernetes.io/auth-type: basic, nginx.ingress.kubernetes.io/auth-secret: " + secret
}

func passwordFile(name, password string) string {
	hash := sha1.Sum([]byte(password))
	const manifest = `{apiVersion: v1, kind: Secret, metadata: {name: %s, namespace: default}, stringData: {auth: "%s:{SHA}%s"}}` + "\n"
	return fmt.Sprintf(manifest, name, user, base64.StdEncoding.EncodeToString(hash[:]))
}

// certificate returns the manifest of a Secret for the hostnames of a tenant, and makes the clients trust it.
func (w *world) certificate(owner string) string {
	chain, key, err := cert.GenerateSelfSignedCertKey(hostnameOf("*", owner), nil, nil)
	w.must(err)
	w.trusted.AppendCertsFromPEM(chain)

	const manifest = `{apiVersion: v1, kind: Secret, type: kubernetes.io/tls, metadata: {name: certificate, namespace: default}, ` +
		`stringData: {tls.crt: %q, tls.key: %q}}` + "\n"
	return fmt.Sprintf(manifest, chain, key)
}

// gatewayObjects asks for an address in each IP family.
const gatewayObjects = `{apiVersion: gateway.networking.k8s.io/v1, kind: GatewayClass, metadata: {name: fairlead}, ` +
	`spec: {controllerName: fairlead.dev/gateway}}
{apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {name: front, namespace: default}, ` +
	`spec: {gatewayClassName: fairlead, addresses: [{type: IPAddress}, {type: IPAddress}], listeners: [{name: http, protocol: HTTP, port: 80}]}}
{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: routed, namespace: default}, ` +
	`spec: {parentRefs: [{name: front}], rules: [{backendRefs: [{name: open, port: 80}]}]}}
`

// applyGuarded writes the objects that are restricted in some rounds. It returns the resource version of the
// Secret whose password rotates.
func (w *world) applyGuarded(ctx context.Context, restricted bool) (passwordVersion string, _ error) {
	manifests := w.ingress("guarded", "") + passwordFile("rotated", password)
	var fields []string
	if restricted {
		manifests = w.ingress("guarded", basicAuth("users")) + passwordFile("rotated", newPassword)
		fields = append(fields, fmt.Sprintf(`loadBalancerSourceRanges: [%s/32, "%s/128"]`, allowedIPv4, allowedIPv6))
	}
	for i := range guardedServices {
		manifests += w.service(fmt.Sprint("guarded-", i), "", fields...)
	}
	if err := w.site.Apply(ctx, manifests); err != nil {
		return "", err
	}

	secret := &corev1.Secret{}
	err := w.site.API.Get(ctx, client.ObjectKey{Namespace: "default", Name: "rotated"}, secret)
	return secret.ResourceVersion, err
}

// createObjects creates the Services, Ingresses and the Gateway of both clusters, and lists their clients.
func (w *world) createObjects(ctx context.Context) {
	w.requesters = []*requester{
		{name: "other", owner: hubNamespace, protocol: tcp},
		{name: "scarce", owner: tenant, protocol: tcp, isTemporary: true},
		{name: "scarce", owner: hubNamespace, protocol: tcp, isTemporary: true},
		{name: "web", owner: tenant, protocol: udp},
		{name: "open", owner: tenant, protocol: plainHTTP},
		{name: "routed", owner: tenant, protocol: plainHTTP},
		{name: "hold", owner: tenant, protocol: plainHTTP, holds: true},
		{name: "guarded", owner: tenant, protocol: plainHTTP, access: allowed},
		{name: "guarded", owner: tenant, protocol: plainHTTP, access: refused},
		{name: "guarded", owner: tenant, protocol: plainHTTP, access: refused, keepsAlive: true},
		{name: "rotated", owner: tenant, protocol: https, access: allowed},
		{name: "rotated", owner: tenant, protocol: https, access: refused, keepsAlive: true},
	}
	for i := range guardedServices {
		name := fmt.Sprint("guarded-", i)
		w.requesters = append(w.requesters,
			&requester{name: name, owner: tenant, protocol: tcp, access: refused},
			&requester{name: name, owner: tenant, protocol: tcp, access: allowed})
	}

	for _, site := range w.sites {
		w.must(site.Apply(ctx, w.service("web", shortIdleTimeout)+w.certificate(site.Name)+w.sharedIngress("secure", site.Name, "")))
		w.requesters = append(w.requesters,
			&requester{name: "web", owner: site.Name, protocol: tcp, holds: true},
			&requester{name: "secure", owner: site.Name, protocol: https, holds: true})
	}

	manifests := passwordFile("users", password) + w.ingress("open", "") + w.ingress("hold", "") + gatewayObjects
	if w.topology.Direct {
		manifests += w.service("local", "", "externalTrafficPolicy: Local")
		w.requesters = append(w.requesters, &requester{name: "local", owner: tenant, protocol: tcp, isDirect: true, holds: true})
	}
	w.must(w.applyRestrictions())
	w.must(w.site.Apply(ctx, manifests+w.sharedIngress("rotated", tenant, basicAuth("rotated"))))
}
