package replace

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/yaml"
)

// oldCluster has one object on each line.
const oldCluster = `
{apiVersion: v1, kind: Node, metadata: {name: a}, spec: {podCIDRs: [10.244.0.0/24]}, status: {addresses: [{type: InternalIP, address: 10.1.0.1}]}}
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
{apiVersion: v1, kind: Service, metadata: {namespace: shop, name: web, annotations: {a: b}}, spec: {type: LoadBalancer, selector: {a: b}, ipFamilies: [IPv4], loadBalancerSourceRanges: [192.0.2.0/24], ports: [{port: 80, protocol: TCP}]}}
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {namespace: shop, name: web, labels: {kubernetes.io/service-name: web}}, endpoints: [{addresses: [10.244.0.5]}]}
{apiVersion: v1, kind: Secret, metadata: {namespace: shop, name: users}, data: {auth: YW5u}}
{apiVersion: v1, kind: Secret, metadata: {namespace: shop, name: tls}, data: {tls.crt: b2xk}}
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {namespace: shop, name: admin, annotations: {nginx.ingress.kubernetes.io/auth-type: basic, nginx.ingress.kubernetes.io/auth-secret: users, nginx.ingress.kubernetes.io/proxy-read-timeout: "10"}}, spec: {ingressClassName: fairlead, tls: [{hosts: [a.example.com], secretName: tls}], rules: [{host: a.example.com, http: {paths: [{path: /admin, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}}
{apiVersion: ingress.fairlead.dev/v1alpha1, kind: IngressClassParameters, metadata: {name: fairlead}, spec: {namespaces: [shop]}}
{apiVersion: gateway.networking.k8s.io/v1, kind: GatewayClass, metadata: {name: fairlead}, spec: {controllerName: fairlead.dev/gateway}}
{apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {namespace: shop, name: edge}, spec: {gatewayClassName: fairlead, listeners: [{name: http, protocol: HTTP, port: 80}, {name: db, protocol: TCP, port: 5432}]}}
{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {namespace: shop, name: store}, spec: {parentRefs: [{name: edge}], hostnames: [b.example.com], rules: [{backendRefs: [{name: web, port: 80, weight: 1}]}]}}
{apiVersion: gateway.networking.k8s.io/v1, kind: TCPRoute, metadata: {namespace: shop, name: db}, spec: {parentRefs: [{name: edge}], rules: [{backendRefs: [{name: web, port: 80}]}]}}
{apiVersion: gateway.fairlead.dev/v1alpha1, kind: RoutePolicy, metadata: {namespace: shop, name: office}, spec: {targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: store}], allowedSourceRanges: [198.51.100.0/24]}}
`

// newCluster returns the same objects on another Node, with pairs of old and new text replaced. "-TEXT" instead of a
// pair removes the objects that contain the text.
func newCluster(edits ...string) string {
	text := strings.Replace(oldCluster, "10.1.0.1", "10.2.0.1", 1)
	if len(edits) == 1 {
		isRemoved := func(line string) bool { return strings.Contains(line, edits[0][1:]) }
		return strings.Join(slices.DeleteFunc(strings.Split(text, "\n"), isRemoved), "\n")
	}
	return strings.NewReplacer(edits...).Replace(text)
}

func parseInventory(t *testing.T, text string) *inventory {
	t.Helper()
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	builder := fake.NewClientBuilder().WithScheme(scheme)
	for line := range strings.Lines(strings.TrimSpace(text)) {
		o := &unstructured.Unstructured{}
		if err := yaml.Unmarshal([]byte(line), o); err != nil {
			t.Fatal(err)
		}
		builder.WithObjects(o)
	}

	in, err := readInventory(t.Context(), builder.Build())
	if err != nil {
		t.Fatal(err)
	}
	return in
}

// newComparison compares oldCluster, all of whose objects the hub serves, with next.
func newComparison(t *testing.T, next string) *comparison {
	old := parseInventory(t, oldCluster)
	hub := &hubObjects{tenant: &v1alpha1.Tenant{}, newCluster: "new", byOrigin: map[ref][]client.Object{}}
	origin := func(text string) metav1.ObjectMeta {
		return metav1.ObjectMeta{Annotations: map[string]string{v1alpha1.AnnotationOrigin: text}}
	}
	restricted := v1alpha1.RouteSpec{VirtualHosts: []v1alpha1.VirtualHost{
		{Rules: []v1alpha1.RouteRule{{Backend: "web", SourceRanges: []string{"198.51.100.0/24"}}}},
	}}

	web := servicespec.Preview(old.services[types.NamespacedName{Namespace: "shop", Name: "web"}])
	web.Spec.ClassName = "edge"
	hub.add(&clusterv1.LoadBalancer{ObjectMeta: origin("Service/shop/web"), Spec: web.Spec})
	hub.add(&clusterv1.LoadBalancer{ObjectMeta: origin("Gateway/shop/edge")})
	hub.add(&v1alpha1.Route{ObjectMeta: origin("Ingress/shop/admin"), Spec: restricted})
	hub.add(&v1alpha1.Route{ObjectMeta: origin("HTTPRoute/shop/store"), Spec: restricted})

	nodes := v1alpha1.TargetGroup{Labels: nodetargets.Labels("old")}
	nodes.Spec.Targets = []v1alpha1.Target{{Addresses: []string{"10.1.0.1"}}}
	hub.groups = []v1alpha1.TargetGroup{nodes}

	filter := serviceclaim.Filter{ClassPrefix: "fairlead.dev", Unclassed: true}
	return &comparison{hub: hub, old: old, next: parseInventory(t, next), agent: agentSettings{filter: filter, ingress: true}}
}

// expectFinding checks that the findings contain want, and that there is a blocker only if want describes one.
func expectFinding(t *testing.T, c *comparison, want string) {
	t.Helper()
	var findings []string
	for _, o := range c.objects() {
		for _, blocker := range o.Blockers {
			findings = append(findings, o.Name+" blocked: "+blocker)
		}
		for _, change := range o.Changes {
			findings = append(findings, o.Name+" changes: "+change)
		}
	}

	got := strings.Join(findings, "\n")
	if !strings.Contains(got, want) || strings.Contains(got, "blocked") != strings.Contains(want, "blocked") || want == "" && got != "" {
		t.Errorf("got these findings, want %q:\n%s", want, got)
	}
}

func TestComparisonFindsWhatWouldBreakOrLoseRestriction(t *testing.T) {
	const annotations, nginx = "annotations: {a: b}", "nginx.ingress.kubernetes.io/"
	const ranges = "service.beta.kubernetes.io/load-balancer-source-ranges"
	for want, next := range map[string]string{
		"": newCluster(),

		"web blocked: the new cluster does not have it":             newCluster("-kind: Service,"),
		"web blocked: Service shop/web has no ready endpoint":       newCluster("-EndpointSlice"),
		"web blocked: the new cluster's agent would not serve it":   newCluster("LoadBalancer,", "ClusterIP,"),
		"web blocked: it lacks the port 80/TCP":                     newCluster("{port: 80, protocol", "{port: 81, protocol"),
		"web blocked: it admits clients":                            newCluster("192.0.2.0/24", "192.0.0.0/16"),
		"web changes: its source ranges are narrower":               newCluster("192.0.2.0/24", "192.0.2.0/25"),
		"web blocked: it requests the address 203.0.113.9":          newCluster("type: LoadBalancer", "type: LoadBalancer, loadBalancerIP: 203.0.113.9"),
		"web blocked: it selects its class in another way":          newCluster(annotations, "annotations: {fairlead.dev/class: other}"),
		"web changes: its drain timeout differs":                    newCluster(annotations, "annotations: {fairlead.dev/drain-timeout: 1m}"),
		"web blocked: its externalTrafficPolicy is Local":           newCluster("type: LoadBalancer", "type: LoadBalancer, externalTrafficPolicy: Local"),
		"admin blocked: the new cluster has no Secret shop/users":   newCluster("-name: users"),
		"admin blocked: Secret shop/users has other data":           newCluster("YW5u", "Ym9i"),
		"admin changes: Secret shop/tls holds another certificate":  newCluster("b2xk", "bmV3"),
		"admin blocked: it would lose a restriction":                newCluster(nginx+"auth-", "example.com/auth-"),
		"admin changes: the annotations " + nginx + "proxy-read":    newCluster(`"10"`, `"20"`),
		"admin blocked: it lacks the Prefix path a.example.com/adm": newCluster("/admin,", "/other,"),
		"admin blocked: its IngressClass in the new cluster is not": newCluster("ingressClassName: fairlead", "ingressClassName: nginx"),
		"admin blocked: the parameters of IngressClass fairlead":    newCluster("-IngressClassParameters"),
		"edge blocked: in the new cluster, it belongs to no":        newCluster("-kind: GatewayClass"),
		"edge blocked: the annotations service.beta.kubernetes.io/": newCluster("name: edge}, spec", "name: edge, annotations: {"+ranges+": 0.0.0.0/0}}, spec"),
		"admin blocked: one of its backends is not a Service":       newCluster("port: {number: 80}", "port: {number: 81}"),
		"edge blocked: the new cluster has no TCPRoute shop/db":     newCluster("-TCPRoute"),
		"store blocked: the new cluster has no RoutePolicy":         newCluster("-RoutePolicy"),
		"store blocked: RoutePolicy shop/office differs":            newCluster("198.51.100.0/24", "0.0.0.0/0"),
		"store blocked: HTTPRoute shop/store differs":               newCluster("b.example.com", "c.example.com"),
		"store changes: HTTPRoute shop/store differs":               newCluster("weight: 1", "weight: 2"),
		"other changes: only the new cluster has it":                newCluster() + `{apiVersion: v1, kind: Service, metadata: {namespace: shop, name: other}, spec: {type: LoadBalancer}}`,
	} {
		expectFinding(t, newComparison(t, next), want)
	}
}

func TestComparisonWithoutOldClusterUsesHub(t *testing.T) {
	for want, next := range map[string]string{
		"":                               newCluster(),
		"web blocked: it admits clients": newCluster("192.0.2.0/24", "192.0.0.0/16"),
		"admin blocked: the new cluster has no Secret": newCluster("-name: users"),
		"admin blocked: access to it is restricted":    newCluster("nginx.ingress.kubernetes.io/auth-", "example.com/auth-"),
		"store blocked: access to it is restricted":    newCluster("-RoutePolicy"),
	} {
		c := newComparison(t, next)
		c.old = nil
		expectFinding(t, c, want)
	}
}

func TestBackendWithoutPodsInEitherClusterDoesNotBlock(t *testing.T) {
	c := newComparison(t, newCluster("-EndpointSlice"))
	clear(c.old.endpoints)
	for _, o := range c.objects() {
		if !o.idle || len(o.Blockers) > 0 {
			t.Errorf("%s: got idle %t and the blockers %q, want idle without blockers", o, o.idle, o.Blockers)
		}
	}
}

func TestAddressesThatLeadToBothClustersConflict(t *testing.T) {
	const annotations, toPods = "annotations: {a: b}", "annotations: {fairlead.dev/target-type: Pod}"
	for name, c := range map[string]struct{ next, want string }{
		"same Pod range with node ports": {newCluster(), ""},
		"same Node address":              {oldCluster, "Nodes of both clusters have the addresses 10.1.0.1"},
		"same Pod range with Pods":       {newCluster(annotations, toPods), "overlap in 10.244.0.0/24"},
		"other Pod range with Pods":      {newCluster(annotations, toPods, "10.244.", "10.245."), ""},
	} {
		compared := newComparison(t, c.next)
		compared.objects()
		if got := strings.Join(compared.addressConflicts(), "\n"); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestTargetQuotaMustHoldBothClusters(t *testing.T) {
	for quota, wantBlocker := range map[int32]bool{1: true, 2: false} {
		c := newComparison(t, newCluster())
		c.hub.tenant.Spec.Quota = &v1alpha1.TenantQuota{Targets: &quota}
		c.objects()
		if blocker := c.checkTargetQuota(); (blocker != "") != wantBlocker {
			t.Errorf("with a quota of %d: got the blocker %q, want one: %t", quota, blocker, wantBlocker)
		}
	}
}

func TestAgentWithoutIngressesBlocksRoutes(t *testing.T) {
	c := newComparison(t, newCluster())
	c.agent.ingress = false
	expectFinding(t, c, "admin blocked: the new cluster's agent serves only Services")
}

func TestObjectsWithoutOriginAreNamed(t *testing.T) {
	hub := newComparison(t, newCluster()).hub
	hub.loadBalancers = []clusterv1.LoadBalancer{{Name: checkName}, {Name: "backdoor"}}
	if got := hub.describeUnmanaged(); !strings.Contains(got, ": LoadBalancer backdoor.") {
		t.Errorf("got %q, want only the LoadBalancer backdoor", got)
	}
}

func TestOrderOfCreationMattersOnlyForRivals(t *testing.T) {
	const ingress = `{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {namespace: shop, name: %s, creationTimestamp: "%d-01-01T00:00:00Z"}, spec: {ingressClassName: fairlead}}`
	for _, c := range []struct {
		secondPath string
		// secondYear is when the new cluster got the second Ingress. It got the first one in 2011.
		secondYear int
		want       string
	}{
		{secondPath: "/", secondYear: 2012},
		{secondPath: "/other", secondYear: 2010},
		{secondPath: "/", secondYear: 2010, want: `first blocked: Ingress shop/second would override it for the host "c.example.com"`},
	} {
		next := newCluster() + fmt.Sprintf(ingress, "first", 2011) + "\n" + fmt.Sprintf(ingress, "second", c.secondYear)
		compared := newComparison(t, next)
		for name, path := range map[string]string{"first": "/", "second": c.secondPath} {
			route := &v1alpha1.Route{Annotations: map[string]string{v1alpha1.AnnotationOrigin: "Ingress/shop/" + name}}
			route.Spec.Precedence = name
			rules := []v1alpha1.RouteRule{{Path: &v1alpha1.PathMatch{Value: path}, Backend: "web"}, {LastResort: true, Backend: "default"}}
			route.Spec.VirtualHosts = []v1alpha1.VirtualHost{{Hostnames: []string{"c.example.com"}, Rules: rules}}
			compared.hub.add(route)
		}
		expectFinding(t, compared, c.want)
	}
}

func TestCertificateMustNotGainDefects(t *testing.T) {
	now := time.Now()
	certificate := func(issuer, hostname string, validity time.Duration) *x509.Certificate {
		return &x509.Certificate{RawIssuer: []byte(issuer), RawSubject: []byte(hostname), DNSNames: []string{hostname}, NotAfter: now.Add(validity)}
	}
	old := certificate("ca", "*.example.com", time.Hour)

	for want, next := range map[string]*x509.Certificate{
		"":                                      certificate("other", "a.example.com", time.Hour),
		"is invalid, or does not match its key": nil,
		"has expired or is not valid yet":       certificate("ca", "a.example.com", -time.Hour),
		"is self-signed":                        certificate("a.example.com", "a.example.com", time.Hour),
		"is not valid for a.example.com":        certificate("ca", "b.example.com", time.Hour),
	} {
		if got := findNewDefect(old, next, []string{"a.example.com", "uncovered.example.net"}, now); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
