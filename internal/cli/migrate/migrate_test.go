package migrate

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

const modSecurity = `nginx.ingress.kubernetes.io/enable-modsecurity: "true"`

// ingressYAML returns an Ingress NAMESPACE/NAME that sends each host to the Service web.
func ingressYAML(key, annotations string, hosts ...string) string {
	namespace, name, _ := strings.Cut(key, "/")
	text := fmt.Sprintf(`---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {namespace: %s, name: %s, annotations: {%s}}
spec:
  ingressClassName: nginx
  rules:
`, namespace, name, annotations)
	for _, host := range hosts {
		text += fmt.Sprintf(`  - host: %q
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}
`, host)
	}
	return text
}

const deploymentYAML = `---
apiVersion: apps/v1
kind: Deployment
metadata: {namespace: edge, name: nginx}
spec:
  template:
    spec:
      containers:
      - name: controller
        args:
        - /nginx-ingress-controller
        - --configmap=$(POD_NAMESPACE)/config
        - --publish-service=edge/nginx
        - --tcp-services-configmap
        - edge/tcp
---
apiVersion: v1
kind: Service
metadata: {namespace: edge, name: nginx, annotations: {}}
spec: {type: LoadBalancer, loadBalancerClass: example.com/cloud, ports: [{port: 80}, {port: 443}]}
`

func configMapYAML(name, data string) string {
	return fmt.Sprintf("---\napiVersion: v1\nkind: ConfigMap\nmetadata: {namespace: edge, name: %s}\ndata: {%s}\n", name, data)
}

func controllerYAML(data string) string { return deploymentYAML + configMapYAML("config", data) }

func serviceYAML(namespace, annotations, spec string) string {
	return fmt.Sprintf(`---
apiVersion: v1
kind: Service
metadata: {namespace: %s, name: web, annotations: {%s}}
spec:
  type: LoadBalancer
  ports: [{port: 80, protocol: TCP}]
  %s
`, namespace, annotations, spec)
}

func readText(t *testing.T, text string) *Objects {
	t.Helper()
	objects, err := ReadFiles([]string{"-"}, strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return objects
}

// checkWithController adds a controller without settings, unless the manifests have a part of one.
func checkWithController(t *testing.T, manifests string) Report {
	t.Helper()
	if !strings.Contains(manifests, "-controller") {
		manifests += withFlag(controllerYAML(""), "--enable-ssl-passthrough")
	}
	return Check(readText(t, manifests))
}

func withFlag(manifests, flag string) string {
	return strings.Replace(manifests, "- --configmap", "- "+flag+"\n        - --configmap", 1)
}

func wantStates(t *testing.T, results []Result, want map[string]State) {
	t.Helper()
	got := map[string]State{}
	for _, r := range results {
		got[r.Name] = r.State
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %+v, want %v", results, want)
	}
}

func TestCheckEvaluatesHosts(t *testing.T) {
	const (
		host      = "shop.example.com"
		allowList = "nginx.ingress.kubernetes.io/allowlist-source-range: 192.0.2.0/24, fairlead.dev/target-type: Pod"
		canary    = `nginx.ingress.kubernetes.io/canary: "true", nginx.ingress.kubernetes.io/canary-weight: "10"`
	)
	plain := ingressYAML("a/shop", "", host)
	withHeaders := ingressYAML("edge/shop", "nginx.ingress.kubernetes.io/custom-headers: edge/headers", host)
	tests := []struct {
		name, manifests string
		want            State
	}{
		{"plain", plain, Ready},
		{"rejected", ingressYAML("a/shop", modSecurity, host), Blocked},
		{"one of two is rejected", plain + ingressYAML("a/admin", modSecurity, host), Blocked},
		{"two namespaces", plain + ingressYAML("b/blog", "", host), Blocked},
		{"consent", ingressYAML("a/shop", "fairlead.dev/sharing-namespaces: b", host) + ingressYAML("b/blog", "", host), Ready},
		{"canary", plain + ingressYAML("a/next", canary, host), Ready},
		{"canary without consent", plain + ingressYAML("b/next", canary, host), Blocked},
		{"canary without main", ingressYAML("a/next", canary, host), Changes},
		{"headers", withHeaders + configMapYAML("headers", "X-A: b") + controllerYAML("global-allowed-response-headers: X-A"), Ready},
		{"headers that the controller refuses", withHeaders + configMapYAML("headers", "X-A: b"), Changes},
		{"trusted proxy in a snippet", plain + controllerYAML(`server-snippet: "set_real_ip_from 192.0.2.1;"`), Changes},
		{"unknown headers", withHeaders, Changes},
		{"reserved header", withHeaders + configMapYAML("headers", "Connection: close"), Blocked},
		{"tuning", plain + controllerYAML(`worker-processes: "4", enable-modsecurity: "false"`), Ready},
		{"global allow list", plain + controllerYAML("whitelist-source-range: 192.0.2.0/24"), Changes},
		{"own allow list", ingressYAML("a/shop", allowList, host) + controllerYAML("whitelist-source-range: 192.0.2.0/24"), Ready},
		{"global authentication", plain + controllerYAML(`global-auth-url: "https://auth.example.com/"`), Changes},
		{"global snippet", plain + controllerYAML(`server-snippet: "deny all;"`), Blocked},
		{"blocked user agents", plain + controllerYAML("block-user-agents: curl"), Ready},
		{"global ModSecurity", plain + controllerYAML(`enable-modsecurity: "true"`), Blocked},
		{"status of unused limits", plain + controllerYAML(`limit-req-status-code: "429"`), Ready},
		{"status of limits", ingressYAML("a/shop", nginxPrefix+`limit-rps: "5"`, host) + controllerYAML(`limit-req-status-code: "429"`), Changes},
		{"forced redirect without a certificate", plain + controllerYAML(`force-ssl-redirect: "true"`), Changes},
		{"PROXY protocol", plain + controllerYAML(`use-proxy-protocol: "true"`), Changes},
		{"underscores", plain + controllerYAML(`enable-underscores-in-headers: "true"`), Changes},
		{"no underscores", plain + controllerYAML(`enable-underscores-in-headers: "false"`), Ready},
		{"invalid header names", plain + controllerYAML(`ignore-invalid-headers: "false"`), Changes},
		{"unknown ConfigMap", plain + deploymentYAML, Blocked},
		{"ConfigMap alone", plain + configMapYAML("ingress-nginx-controller", "block-cidrs: 192.0.2.0/24"), Ready},
		{"inactive passthrough", ingressYAML("a/shop", `nginx.ingress.kubernetes.io/ssl-passthrough: "true"`, host) + controllerYAML(""), Blocked},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			r := checkWithController(t, test.manifests)
			wantStates(t, r.Hosts, map[string]State{host: test.want})
			if r.OK == (test.want == Blocked) {
				t.Errorf("OK is %t for a host in the state %s", r.OK, test.want)
			}
		})
	}
}

func TestCheckReportsHostsThatDependOnOthers(t *testing.T) {
	r := checkWithController(t, ingressYAML("a/both", "", "one.test", "two.test")+
		ingressYAML("a/admin", modSecurity, "one.test")+
		ingressYAML("a/all", "", "*.example.com")+
		ingressYAML("b/blog", "", "blog.example.com"))
	wantStates(t, r.Hosts, map[string]State{"one.test": Blocked, "two.test": Changes, "*.example.com": Ready, "blog.example.com": Changes})
}

func TestCheckSkipsIngressesOfOtherProducts(t *testing.T) {
	const class = "---\napiVersion: networking.k8s.io/v1\nkind: IngressClass\nmetadata: {name: nginx}\nspec: {controller: example.com/other}\n"
	r := Check(readText(t, class+ingressYAML("a/shop", modSecurity, "shop.test")))
	wantStates(t, r.Hosts, nil)
}

func TestCheckEvaluatesServices(t *testing.T) {
	const shared = "metallb.io/loadBalancerIPs: 192.0.2.9, metallb.io/allow-shared-ip: key"
	r := Check(readText(t, serviceYAML("metallb", "metallb.io/loadBalancerIPs: 192.0.2.7, metallb.io/address-pool: edge", "")+
		serviceYAML("dhcp", "kube-vip.io/loadbalancerIPs: 0.0.0.0", "")+
		serviceYAML("egress", `kube-vip.io/egress: "true"`, "")+
		serviceYAML("class", "", "loadBalancerClass: kube-vip.io/kube-vip-class")+
		serviceYAML("cloud", "", "loadBalancerClass: example.com/other")+
		serviceYAML("dns", shared+", fairlead.dev/sharing-namespaces: mail", "")+
		serviceYAML("mail", shared, "")))
	wantStates(t, r.Services, map[string]State{
		"metallb/web": Ready,
		"dhcp/web":    Changes,
		"egress/web":  Changes,
		"class/web":   Blocked,
		"dns/web":     Ready,
		"mail/web":    Blocked,
	})
}

func TestReadFilesReadsDirectoriesAndLists(t *testing.T) {
	dir := t.TempDir()
	files := map[string]string{
		"shop.yaml": "# A comment\n" + ingressYAML("a/shop", "", "shop.test") + "---\n",
		"list.json": `{"apiVersion": "v1", "kind": "List", "items": [{"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"}}]}`,
		"typed.yml": "apiVersion: v1\nkind: ServiceList\nitems:\n- metadata: {name: b}\n",
		"notes.txt": "{",
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	objects, err := ReadFiles([]string{dir}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(objects.Ingresses) != 1 || len(objects.Services) != 2 || objects.Services[0].Namespace != "default" {
		t.Errorf("got %+v, want one Ingress, and two Services in the default namespace", objects)
	}
}

func TestCheckOfClusterReportsMissingObjectsAndPorts(t *testing.T) {
	in := readText(t, ingressYAML("a/shop", "", "shop.test")+"  tls: [{hosts: [shop.test], secretName: shop-tls}]\n"+
		controllerYAML("")+configMapYAML("tcp", `"5432": "a/db:5432"`))
	cluster := fake.NewClientBuilder().WithScheme(scheme.Scheme).
		WithObjects(&in.Ingresses[0], &in.Deployments[0], &in.ConfigMaps[0], &in.ConfigMaps[1]).Build()
	objects, err := ReadCluster(t.Context(), cluster)
	if err != nil {
		t.Fatal(err)
	}

	var text strings.Builder
	if err := Check(objects).WriteText(&text); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"Host shop.test: blocked", "Service web", "Secret a/shop-tls", "port 5432"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("missing %q in:\n%s", want, text.String())
		}
	}
}

func TestReportExplainsItself(t *testing.T) {
	for want, manifests := range map[string]string{
		"Nothing was checked":                         "",
		"Fairlead would answer with status 503":       ingressYAML("a/shop", modSecurity, "shop.test"),
		"Host * (default backends":                    ingressYAML("a/shop", "", ""),
		"Fairlead does not use DHCP":                  serviceYAML("a", "kube-vip.io/loadbalancerIPs: 0.0.0.0", ""),
		"changes: Annotations of other load balancer": serviceYAML("a", `kube-vip.io/egress: "true"`, ""),
		"address pools were not checked":              serviceYAML("a", "metallb.io/address-pool: edge", ""),
	} {
		var text strings.Builder
		if err := Check(readText(t, manifests+configMapYAML("unrelated", ""))).WriteText(&text); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(text.String(), want) {
			t.Errorf("missing %q in:\n%s", want, text.String())
		}
	}
}

func TestReportPrintsASharedFindingOnce(t *testing.T) {
	r := checkWithController(t, ingressYAML("a/one", modSecurity, "one.test", "two.test")+ingressYAML("a/three", modSecurity, "three.test"))
	var text strings.Builder
	if err := r.WriteText(&text); err != nil {
		t.Fatal(err)
	}
	if got := text.String(); strings.Count(got, r.Hosts[0].Findings[0].Message) != 1 || strings.Count(got, "see Host finding 1") != 3 {
		t.Errorf("want one finding and three references in:\n%s", got)
	}
}
