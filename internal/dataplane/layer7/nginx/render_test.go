package nginx

import (
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/golden"
)

// renderConfig renders c without nginx. The result does not depend on the machine.
func renderConfig(t *testing.T, c *layer7.Config) *file {
	root, err := os.Open("/")
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	s := &Server{dir: root, workers: 2, openFiles: 1024}
	return s.render(c, nil)
}

func TestGolden(t *testing.T) {
	golden.Run(t, "", func(t *testing.T, c golden.Case) {
		config, problems := c.Compile(t, lb.HTTPSupport{Dataplane: "nginx", Features: new(Server).Features()}, golden.Unbound)
		f := renderConfig(t, config)

		// The key files and the version are named after the generated keys.
		text := strings.ReplaceAll(string(f.text), f.version, "VERSION")
		for name := range f.keys {
			text = strings.ReplaceAll(text, name, "certificate.pem")
		}
		// Only one case shows the fixed settings, so that changing one does not change every file.
		if c.Name != "ingress-path-types" {
			text = strings.Replace(text, fmt.Sprintf(preamble, 2, 1024)+headerDirectives(), "# The preamble is omitted.\n", 1)
		}
		c.Check(t, golden.Nginx, append(golden.Comments(append(problems, f.problems...)), text...))
	})
}

func TestOverlongRestrictedPathIsNotServedByAnotherRoute(t *testing.T) {
	web := lb.BackendID{Tenant: "blue", Pool: "web"}
	long := &lb.Rule{Route: "admin", Match: lb.Match{PathType: lb.PathPrefix, Path: "/" + strings.Repeat("~", 1023)}, Backend: web}
	open := &lb.Rule{Route: "open", Match: lb.Match{PathType: lb.PathPrefix, Path: "/"}, Backend: web}
	config := &layer7.Config{
		Listeners: []*layer7.Listener{{Hosts: []*lb.Host{{Name: "a.test", Rules: []*lb.Rule{long, open}}}}},
		Backends:  map[lb.BackendID]*layer7.Backend{web: {Endpoints: []netip.AddrPort{netip.MustParseAddrPort("10.0.0.1:80")}}},
	}
	firstLocationRefuses := func() bool {
		f := renderConfig(t, config)
		if len(f.problems) != 1 || f.problems[0].Object.Name != "admin" {
			t.Errorf("got the problems %+v, want one for the Route admin", f.problems)
		}
		_, first, _ := strings.Cut(string(f.text), `location ~ "^/`) // This skips the guards.
		return strings.HasPrefix(first, `" {`+"\nreturn 503;")
	}

	if firstLocationRefuses() {
		t.Error("a path without restrictions closes the host")
	}
	long.Sources = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	if !firstLocationRefuses() {
		t.Error("the other Route serves the restricted path")
	}
}
