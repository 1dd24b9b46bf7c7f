package migrate

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"sigs.k8s.io/yaml"
)

// writtenSpec returns the parameters with this name, which must be valid.
func writtenSpec(t *testing.T, r Report, name string) classSpec {
	t.Helper()
	for _, manifest := range r.Manifests {
		if parameters, ok := manifest.(*ingressv1.IngressClassParameters); ok && parameters.Name == name {
			if problems := ingressnginx.ValidateClass(parameters.Spec); len(problems) > 0 {
				t.Errorf("the class %s is invalid: %v", name, problems)
			}
			return parameters.Spec
		}
	}
	t.Fatalf("no class %s was written: %+v", name, r.Classes)
	return classSpec{}
}

func TestCheckTranslatesConfigMap(t *testing.T) {
	shop := ingressYAML("a/shop", "fairlead.dev/target-type: Pod", "shop.test") + "  tls: [{hosts: [shop.test], secretName: tls}]\n"
	for _, test := range []struct{ data, want string }{
		{`ssl-protocols: TLSv1.3 TLSv1.2, hsts-include-subdomains: "true", no-such-key: a, proxy-read-timeout: 5m`, ``},
		{`http-snippet: "map $status $loud { default 1; } log_format a '$status';", location-snippet: "access_log off;"`, ``},
		{`force-ssl-redirect: "true"`, `defaultAnnotations: {@force-ssl-redirect: "true"}`},
		{`whitelist-source-range: 192.0.2.0/24`, `defaultAnnotations: {@whitelist-source-range: 192.0.2.0/24}`},
		{`proxy-send-timeout: "5"`, `defaultAnnotations: {@proxy-send-timeout: "5", @proxy-read-timeout: "60"}`},
		{`hsts-max-age: "60", hsts-include-subdomains: "false"`, `defaultAnnotations: {fairlead.dev/hsts: max-age=60}`},
		{`server-snippet: "log_not_found off; add_header A 'b c';"`, `defaultAnnotations: {@server-snippet: "add_header A \"b c\";\n"}`},
		{`hide-headers: "Server,x-powered-by", add-headers: edge/headers`, `headers: {response: {Server: "", X-Powered-By: "", X-A: b}}`},
		{`block-user-agents: '"Some Bot", ~*crawler'`, `block: {userAgents: [Some Bot, "~*crawler"]}`},
		{`use-gzip: "true", enable-brotli: "true"`, `compression: {encodings: [br, gzip]}`},
		{`ssl-protocols: TLSv1.3, ssl-ecdh-curve: "X25519:prime256v1"`, `tls: {minVersion: "1.3", curves: [X25519, P-256]}`},
		{`ssl-ciphers: "ECDHE-RSA-AES128-GCM-SHA256:!aNULL"`, `tls: {cipherSuites: [ECDHE-RSA-AES128-GCM-SHA256]}`},
	} {
		t.Run(test.data, func(t *testing.T) {
			var want classSpec
			if err := yaml.UnmarshalStrict([]byte("{"+strings.ReplaceAll(test.want, "@", nginxPrefix)+"}"), &want); err != nil {
				t.Fatal(err)
			}

			wantFields := fieldsOf(want)
			wantFields["defaultAnnotations."+nginxPrefix+"proxy-body-size"] = "1m"

			r := Check(readText(t, shop+controllerYAML(test.data)+configMapYAML("headers", "X-A: b")))
			if got := fieldsOf(writtenSpec(t, r, "fairlead-nginx")); !maps.Equal(got, wantFields) {
				t.Errorf("got %v with %+v, want %v", got, r.Classes, wantFields)
			}
			wantStates(t, r.Hosts, map[string]State{"shop.test": Ready})
		})
	}
}

func TestCheckNamesUploadsThatLoseTheirLength(t *testing.T) {
	shop := ingressYAML("a/shop", "fairlead.dev/target-type: Pod", "shop.test")
	for data, want := range map[string]State{
		`proxy-body-size: 2m`:  Ready,
		`proxy-body-size: 8m`:  Changes,
		`proxy-body-size: "0"`: Changes,
		`proxy-body-size: "0", proxy-request-buffering: "off"`: Ready,
	} {
		t.Run(data, func(t *testing.T) {
			wantStates(t, Check(readText(t, shop+controllerYAML(data))).Hosts, map[string]State{"shop.test": want})
		})
	}
}

func TestClassWithoutARestrictionRefusesAllClients(t *testing.T) {
	for name, controller := range map[string]string{
		"variable in ranges":   controllerYAML(`whitelist-source-range: "${OFFICE}"`),
		"variable in URL":      controllerYAML(`global-auth-url: "https://sso.${DOMAIN}/"`),
		"variable in patterns": controllerYAML(`block-user-agents: "${BOTS}"`),
		"variable in Service":  strings.Replace(controllerYAML(""), "ports:", `loadBalancerSourceRanges: ["${OFFICE}"], ports:`, 1),
		"too many patterns":    controllerYAML(`block-referers: "` + strings.Repeat("a,", 257) + `"`),
		"Lua":                  controllerYAML(`location-snippet: "access_by_lua_file /check.lua;"`),
		"deny in a snippet":    controllerYAML(`http-snippet: "deny 192.0.2.1;"`),
		"missing headers":      controllerYAML("proxy-set-headers: edge/missing"),
		"missing ConfigMap":    deploymentYAML,
	} {
		t.Run(name, func(t *testing.T) {
			r := Check(readText(t, controller+ingressYAML("a/shop", "", "shop.test")))
			block := writtenSpec(t, r, "fairlead-nginx").Block
			if block == nil || !slices.Equal(block.SourceRanges, []string{allIPv4, allIPv6}) {
				t.Errorf("the class blocks %+v, want all clients", block)
			}
			wantStates(t, r.Hosts, map[string]State{"shop.test": Blocked})
			if len(r.Hosts[0].Findings) > 0 || len(r.Moves) > 0 {
				t.Errorf("got %+v and %+v, want findings only for the class, and no moves", r.Hosts, r.Moves)
			}
		})
	}
}

func TestClassFindingsNameTheRemedy(t *testing.T) {
	for data, want := range map[string]string{
		`server-snippet: "allow 192.0.2.0/24; deny all;"`: "to whitelist-source-range",
		`ssl-ciphers: "TLSv1.2:!aNULL"`:                   "OpenSSL expression",
		`ssl-ciphers: RC4-SHA`:                            "does not offer RC4-SHA",
	} {
		r := Check(readText(t, controllerYAML(data)+ingressYAML("a/shop", "", "shop.test")))
		if got := fmt.Sprint(r.Classes); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %q", data, got, want)
		}
	}
}

func TestSchemaHasTheLimitsOfTheCRD(t *testing.T) {
	for length, valid := range map[int]bool{4096: true, 4097: false} {
		err := checkSchema(classSpec{DefaultAnnotations: map[string]string{"a": strings.Repeat("b", length)}})
		if (err == nil) != valid {
			t.Errorf("an annotation of %d characters: got the error %v", length, err)
		}
	}
}

func TestClassOfPrivateControllerIsInternal(t *testing.T) {
	for _, test := range []struct {
		old, new string
		want     bool
	}{
		{"annotations: {}", "annotations: {service.beta.kubernetes.io/aws-load-balancer-scheme: internal}", true},
		{"annotations: {}", "annotations: {metallb.io/address-pool: private}", true},
		{"annotations: {}", "annotations: {metallb.io/loadBalancerIPs: 192.168.0.7}", true},
		{"annotations: {}", "annotations: {metallb.io/loadBalancerIPs: 192.0.2.7}", false},
		{"type: LoadBalancer", "type: ClusterIP", true},
	} {
		r := Check(readText(t, strings.Replace(controllerYAML(""), test.old, test.new, 1)))
		if spec := writtenSpec(t, r, "fairlead-nginx"); spec.Internal != test.want || len(spec.Addresses) > 0 {
			t.Errorf("%s: got %+v, want no address, and internal: %t", test.new, spec, test.want)
		}
	}
}

func TestClassesWithoutControllersStaySeparateAndAreNotReady(t *testing.T) {
	in := func(class string) string {
		return strings.Replace(ingressYAML("a/"+class, "", class+".test"), "ClassName: nginx", "ClassName: "+class, 1)
	}
	r := Check(readText(t, in("internal")+in("external")))
	wantStates(t, r.Hosts, map[string]State{"internal.test": Changes, "external.test": Changes})
	if !writtenSpec(t, r, "fairlead-internal").Internal || writtenSpec(t, r, "fairlead-external").Internal {
		t.Errorf("got %+v, want only the first class to be internal", r.Classes)
	}
}

func TestHostWithoutSecretNeedsTheDefaultCertificate(t *testing.T) {
	forced := ingressYAML("a/shop", nginxPrefix+`force-ssl-redirect: "true"`, "shop.test")
	for secret, want := range map[string]State{"edge/wildcard": Ready, "edge/${DOMAIN}-tls": Blocked, "": Changes} {
		r := Check(readText(t, forced+withFlag(controllerYAML(""), "--default-ssl-certificate="+secret)))
		wantStates(t, r.Hosts, map[string]State{"shop.test": want})
	}
}

func TestExistingClassReplacesTheTranslation(t *testing.T) {
	cluster := ingressYAML("a/shop", "", "shop.test") + controllerYAML("block-user-agents: curl")
	written, err := Check(readText(t, cluster)).ManifestsYAML()
	if err != nil {
		t.Fatal(err)
	}

	for _, test := range []struct {
		old, new string
		want     State
	}{
		{"curl", "curl", Ready},
		{"1m", "8m", Changes},
		{"userAgents", "referers", Blocked},
		{"curl", "~(", Blocked},
	} {
		r := Check(readText(t, cluster+strings.Replace(string(written), test.old, test.new, 1)))
		wantStates(t, r.Hosts, map[string]State{"shop.test": test.want})
		if again, _ := r.ManifestsYAML(); !strings.Contains(string(again), test.new) {
			t.Errorf("the edit %s is missing in:\n%s", test.new, again)
		}
	}
}

func TestIngressesTiedToABlockedHostDoNotMove(t *testing.T) {
	r := checkWithController(t, ingressYAML("a/blocked", modSecurity, "one.test")+ingressYAML("a/both", "", "one.test", "two.test")+
		ingressYAML("a/tied", "", "two.test")+ingressYAML("a/free", "", "three.test"))
	if len(r.Moves) != 1 || r.Moves[0].Name != "free" {
		t.Errorf("got %+v, want only a/free", r.Moves)
	}
}

// TestCheckMovesTheClusterOfTheGuide uses the manifests that TestMigrateWholeCluster moves on real clusters.
func TestCheckMovesTheClusterOfTheGuide(t *testing.T) {
	text, err := os.ReadFile("../../../test/real/cluster/testdata/whole-cluster.yaml")
	if err != nil {
		t.Fatal(err)
	}
	r := Check(readText(t, strings.NewReplacer("CLIENT", "192.0.2.1", "STRANGER", "192.0.2.2").Replace(string(text))))

	want := []Move{
		{Namespace: "default", Name: "shop-admin", Class: "fairlead-external", Restricts: true},
		{Namespace: "default", Name: "payroll", Class: "fairlead-internal"},
		{Namespace: "default", Name: "shop", Class: "fairlead-external"},
	}
	if !slices.Equal(r.Moves, want) || strings.Contains(fmt.Sprint(r.Classes), "lacks") {
		t.Errorf("got %+v, want all settings and the moves %+v", r, want)
	}
}

func TestCheckConsidersWhatIsInFrontOfTheController(t *testing.T) {
	annotated := func(annotation, data string) string {
		return strings.Replace(controllerYAML(data), "annotations: {}", "annotations: {service.beta.kubernetes.io/"+annotation+"}", 1)
	}
	pool := func(addresses string) string {
		return controllerYAML("") + shopObjectYAML("metallb.io/v1beta1", "IPAddressPool", "a", "addresses: ["+addresses+"]")
	}
	firewall := annotated("aws-load-balancer-security-groups: sg-1", "")
	hostPorts := strings.NewReplacer(
		"type: LoadBalancer", "type: ClusterIP",
		"args:", "ports: [{containerPort: 80, hostPort: 80}]\n        args:",
	).Replace(controllerYAML(""))

	for name, test := range map[string]struct {
		controller string
		want       State
		internal   bool
	}{
		"firewall":          {firewall, Blocked, false},
		"firewall's ranges": {strings.Replace(firewall, "ports:", "loadBalancerSourceRanges: [192.0.2.0/24], ports:", 1), Changes, false},
		"PROXY protocol":    {annotated(`do-loadbalancer-enable-proxy-protocol: "true"`, `use-proxy-protocol: "true"`), Ready, false},
		"redirecting port":  {controllerYAML(`http-snippet: "server { listen 81; return 308 https://$host$request_uri; }"`), Changes, false},
		"refusing port":     {controllerYAML(`http-snippet: "server { listen 81; return 403; }"`), Blocked, false},
		"private pool":      {pool("10.0.0.1-10.0.0.9"), Ready, true},
		"public pool":       {pool("192.0.2.0/24"), Ready, false},
		"host ports":        {hostPorts, Changes, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := Check(readText(t, test.controller+ingressYAML("a/shop", "", "shop.test")))
			wantStates(t, r.Hosts, map[string]State{"shop.test": test.want})
			if writtenSpec(t, r, "fairlead-nginx").Internal != test.internal {
				t.Errorf("got %+v, want internal: %t", r.Classes, test.internal)
			}
		})
	}
}

func TestClassWithoutControllerGetsDefaultsOfIngressNginx(t *testing.T) {
	ingress := ingressYAML("a/shop", "", "shop.test")
	want := writtenSpec(t, Check(readText(t, controllerYAML("")+ingress)), "fairlead-nginx").DefaultAnnotations
	got := writtenSpec(t, Check(readText(t, ingress)), "fairlead-nginx").DefaultAnnotations
	if got[nginxPrefix+"proxy-body-size"] != "1m" || !maps.Equal(got, want) {
		t.Errorf("got the default annotations %v, want %v", got, want)
	}
}

func TestFilesWithoutControllerAreReadyOnlyIfNothingCanHideOne(t *testing.T) {
	objects := readText(t, ingressYAML("a/shop", "", "shop.test"))
	r := Check(objects)
	wantStates(t, r.Hosts, map[string]State{"shop.test": Ready})
	if !strings.Contains(strings.Join(r.Notes, " "), "assumes the defaults") {
		t.Errorf("got the notes %q, want one about the assumption", r.Notes)
	}

	objects.Skipped = []Skipped{{Count: 1, Inputs: []SkippedInput{{Path: "controller.yaml", Important: true}}}}
	wantStates(t, Check(objects).Hosts, map[string]State{"shop.test": Changes})
}
