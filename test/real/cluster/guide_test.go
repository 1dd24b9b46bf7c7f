//go:build e2e || long

package cluster_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"fairlead.dev/fairlead/test/real/cluster"
)

// guide runs the commands of a documentation page on the client host.
type guide struct {
	env
	text, variables string
	// sectionTimeout replaces the usual timeout of a script.
	sectionTimeout time.Duration
}

// gettingStarted returns that guide, with a kubeconfig that has its contexts.
func gettingStarted(hub, tenant env) guide {
	hub.t.Helper()
	text, err := os.ReadFile("docs/getting-started.md")
	if err != nil {
		hub.t.Fatal(err)
	}
	kubeconfig := filepath.Join(hub.t.TempDir(), "kubeconfig")
	hub.on(client, fmt.Sprintf(`KUBECONFIG=%s:%s kubectl config view --flatten >%[3]s
		chmod 600 %[3]s
		kubectl --kubeconfig %[3]s config rename-context tenant prod-eu`, hub.Kubeconfig, tenant.Kubeconfig, kubeconfig))

	// These variables replace the section "Build". The images are preloaded.
	variables := fmt.Sprintf("export KUBECONFIG=%s IMAGE=fairlead:latest ADDRESSES=%s\n", kubeconfig, addressRange)
	return guide{env: hub, text: string(text), variables: variables}
}

// run runs the shell blocks below a heading, and returns their output.
func (g guide) run(heading string) string {
	g.t.Helper()
	return g.runOn(client, heading)
}

// runOn is like run, for commands that belong on another host.
func (g guide) runOn(host cluster.Host, heading string) string {
	g.t.Helper()
	_, section, _ := strings.Cut(g.text, "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	script := ""
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		script += block[1]
	}
	if script == "" {
		g.t.Fatalf("the guide has no commands under %q", heading)
	}
	out, err := shellWithin(cmp.Or(g.sectionTimeout, timeout), host, g.variables+"exec 2>&1\n"+script)
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Logf("%s:\n%s", heading, out)
	for _, block := range regexp.MustCompile("(?s)```text\n(.*?)\n```").FindAllStringSubmatch(section, -1) {
		if err := contains("the output", out, block[1]); err != nil {
			g.t.Error(err)
		}
	}
	return out
}

// fails runs a script that must fail with each of the given texts in its output.
func (g guide) fails(script string, texts ...string) string {
	g.t.Helper()
	out, err := shell(client, g.variables+"exec 2>&1\n"+script)
	if err == nil {
		g.t.Fatalf("%s succeeded:\n%s", script, out)
	}
	for _, text := range texts {
		if err := contains("the output of "+script, out, text); err != nil {
			g.t.Error(err)
		}
	}
	return out
}

// expectRefusal runs a Helm command that a hook must refuse, with each of the texts in its message. It checks that the hook
// has kept no permissions, follows the hook's advice, and checks that the release is deployed again.
func (g guide) expectRefusal(command string, texts ...string) {
	g.t.Helper()
	g.on(client, g.variables+"kubectl -n fairlead-system delete jobs --all --cascade=foreground")
	// Helm 3.14 does not print the logs of a failed hook.
	out := g.fails(command+" || { kubectl -n fairlead-system logs -l job-name; false; }", texts...)
	g.t.Log(out)
	g.expectNoHookBindings()

	advice := regexp.MustCompile("Run `(helm rollback (\\S+) [^`]+)`").FindStringSubmatch(out)
	if advice == nil {
		g.t.Fatalf("%s printed no recovery command", command)
	}
	recovery, release := advice[1], advice[2]
	if out, err := shell(client, g.variables+"exec 2>&1\n"+recovery); err != nil {
		if !regexp.MustCompile(`no \w+ with the name \S+ found`).MatchString(out) {
			g.t.Fatal(err)
		}
		g.t.Logf("repeating the recovery after: %s", out)
		g.on(client, g.variables+recovery)
	}

	if err := contains("the release", g.on(client, g.variables+"helm status -n fairlead "+release), "STATUS: deployed"); err != nil {
		g.t.Error(err)
	}
}

func (g guide) expectNoHookBindings() {
	g.t.Helper()
	if left := g.hookObjects("clusterrolebindings,rolebindings"); left != "" {
		g.t.Errorf("Helm's hooks have kept the bindings %s", left)
	}
}

// hookObjects returns the names of the objects of some kinds that Helm has created for hooks.
func (e env) hookObjects(kinds string) string {
	e.t.Helper()
	return e.kubectl(`get %s -A -o jsonpath='{.items[?(@.metadata.annotations.helm\.sh/hook)].metadata.name}'`, kinds)
}

// checkHostIsClean returns an error if a node has Fairlead's rules, addresses or checkpoint.
func (e env) checkHostIsClean() error {
	const script = `nft list tables; ip -brief address; ip rule; ls /var/lib/fairlead | sed 's/^/file /'`
	left := regexp.MustCompile(`(?m)^.*(fairlead|10\.77\.0\.2\d\d/|file .*(checkpoint|supervisor)).*$`).FindAllString(e.on(e.Nodes[0], script), -1)
	if len(left) > 0 {
		return fmt.Errorf("the node still has %q", left)
	}
	return nil
}

// expectUninstalled checks that the clusters have none of Fairlead's objects.
func expectUninstalled(clusters ...env) {
	for _, e := range clusters {
		kinds := "services,namespaces,crds,clusterroles,clusterrolebindings,validatingadmissionpolicies,validatingadmissionpolicybindings,flowschemas,ingressclasses"
		if left := regexp.MustCompile(`.*(fairlead|prod-eu|x-k8s).*`).FindAllString(e.kubectl("get %s -o name", kinds), -1); len(left) > 0 {
			e.t.Errorf("cluster %s still has %q", e.Name, left)
		}
	}
}
