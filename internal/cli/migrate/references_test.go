package migrate

import (
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/utils/ptr"
)

// TestCheckBlocksNoPopularIngress uses the manifests that TestPopularIngresses serves on real clusters.
func TestCheckBlocksNoPopularIngress(t *testing.T) {
	objects, err := ReadFiles([]string{"../../../test/real/cluster/testdata/popular"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	// That test also selects Pod targets for the Ingresses with affinity.
	for i := range objects.Ingresses {
		objects.Ingresses[i].Spec.IngressClassName = ptr.To(defaultClassName)
		if ing := &objects.Ingresses[i]; slices.Contains([]string{"jira", "collabora"}, ing.Name) {
			ing.Annotations[v1alpha1.AnnotationTargetType] = string(v1alpha1.TargetTypePod)
		}
	}

	r := Check(objects)
	if len(r.Hosts) < 30 {
		t.Errorf("got %d hosts, want at least 30", len(r.Hosts))
	}
	for _, host := range r.Hosts {
		if host.State == Blocked {
			t.Errorf("%s is blocked: %+v", host.Name, host.Findings)
		}
	}
}

func TestCheckFollowsReferencesAndNeighbors(t *testing.T) {
	const (
		host      = "shop.example.com"
		affinity  = nginxPrefix + "affinity: cookie"
		pods      = "fairlead.dev/target-type: Pod, " // A node port behind a restriction is a finding of its own.
		authURL   = pods + nginxPrefix + `auth-url: "http://web.sso.svc/auth"`
		basicAuth = pods + nginxPrefix + "auth-type: basic, " + nginxPrefix + "auth-secret: "
		clientCA  = pods + nginxPrefix + "auth-tls-secret: "
		anyTLS    = "  tls: [{hosts: [" + host + "]}]\n"
		ownTLS    = "  tls: [{hosts: [" + host + "], secretName: shop-tls}]\n"
	)
	shop := func(annotations string) string { return ingressYAML("a/shop", annotations, host) }
	web := func(namespace, annotations, kind string) string {
		return strings.Replace(serviceYAML(namespace, annotations, ""), "LoadBalancer", kind, 1)
	}
	alias := web("a", "", "ExternalName\n  externalName: web.sso.svc.cluster.local.")
	lookahead := strings.Replace(ingressYAML("a/other", "", host), "path: /,", `path: "/(?!admin)",`, 1)

	tests := []struct {
		name, manifests string
		want            State
	}{
		{"passwords", shop(basicAuth + "users"), Ready},
		{"passwords of another namespace", shop(basicAuth + "b/users"), Blocked},
		{"client CA of another namespace", shop(clientCA+"b/ca") + ownTLS, Changes},
		{"shared client CA", shop(clientCA+"b/ca") + ownTLS + controllerYAML(`allow-cross-namespace-resources: "true"`), Ready},
		{"forbidden client CA", shop(clientCA+"b/ca") + ownTLS + controllerYAML(`allow-cross-namespace-resources: "false"`), Blocked},
		{"client CA of a neighbor", shop(clientCA+"ca") + ownTLS + ingressYAML("a/other", pods, host), Ready},
		{"authenticator without consent", shop(authURL) + web("sso", "", "ClusterIP"), Blocked},
		{"authenticator with consent", shop(authURL) + web("sso", "fairlead.dev/sharing-namespaces: a", "ClusterIP"), Ready},
		{"authenticator with a node port", shop(authURL) + web("sso", "", "NodePort"), Blocked},
		{"unknown authenticator", shop(authURL), Changes},
		{"external name without consent", shop("") + alias + web("sso", "", "ClusterIP"), Blocked},
		{"external name with consent", shop("") + alias + web("sso", "fairlead.dev/sharing-namespaces: a", "ClusterIP"), Ready},
		{"mirror without consent", shop(nginxPrefix+`mirror-target: "http://web.sso.svc$request_uri"`) + web("sso", "", "ClusterIP"), Changes},
		{"affinity with node ports", shop(affinity) + web("a", "", "ClusterIP"), Blocked},
		{"affinity with Pod targets", shop(affinity) + web("a", "fairlead.dev/target-type: Pod", "ClusterIP"), Ready},
		{"affinity with an external name", shop(affinity) + web("a", "", "ExternalName"), Ready},
		{"default certificate", shop("") + anyTLS, Changes},
		{"certificate of a neighbor", shop("") + anyTLS + ingressYAML("a/other", "", host) + ownTLS, Ready},
		{"passthrough with a certificate", shop(nginxPrefix+`ssl-passthrough: "true"`) + ownTLS, Changes},
		{"regular expressions of a neighbor", shop(nginxPrefix+`use-regex: "true"`) + lookahead, Blocked},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			wantStates(t, checkWithController(t, test.manifests).Hosts, map[string]State{host: test.want})
		})
	}
}
