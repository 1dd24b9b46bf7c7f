package check

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"sigs.k8s.io/yaml"
)

func TestCheckWarnsAboutPoolsThatReadUnusedKeys(t *testing.T) {
	const objects = `
tenants: [{metadata: {name: eu}}]
classes:
- {metadata: {name: edge}, spec: {proxy: {pool: edge}}}
- {metadata: {name: lab}, spec: {proxy: {pool: lab}}}
proxies: [{spec: {pool: edge}}, {spec: {pool: lab}}]
routes:
- {metadata: {namespace: eu}, spec: {className: edge, virtualHosts: [{certificate: tls}]}}
- {metadata: {namespace: eu}, spec: {className: edge}}`

	restrict := func(o *inspect.Objects) { o.Tenants[0].Spec.Classes = []string{"edge"} }
	restrictPods := func(o *inspect.Objects) {
		restrict(o)
		for _, proxy := range o.Proxies {
			proxy.Annotations = map[string]string{v1alpha1.AnnotationNode: "worker"}
		}
	}
	for name, c := range map[string]struct {
		change  func(*inspect.Objects)
		wantFix string
	}{
		"unused pool":       {change: func(*inspect.Objects) {}, wantFix: "spec.classes"},
		"shared identity":   {change: restrictPods, wantFix: "join tokens"},
		"restricted Tenant": {change: restrict},
		"one pool":          {change: func(o *inspect.Objects) { o.Proxies = o.Proxies[:1] }},
		"both pools in use": {change: func(o *inspect.Objects) { o.Routes[1].Spec.ClassName = "lab" }},
		"no keys":           {change: func(o *inspect.Objects) { o.Routes = o.Routes[1:] }},
	} {
		t.Run(name, func(t *testing.T) {
			o := &inspect.Objects{}
			if err := yaml.Unmarshal([]byte(objects), o); err != nil {
				t.Fatal(err)
			}
			c.change(o)

			r := &Report{}
			r.checkKeyAccess(&Facts{Objects: o})
			if c.wantFix == "" {
				if len(r.Checks) > 0 {
					t.Errorf("got %+v, want no warning", r.Checks)
				}
				return
			}
			if len(r.Checks) != 1 || r.Checks[0].Object != "Proxy pool lab" || !strings.Contains(r.Checks[0].Fix, c.wantFix) {
				t.Errorf("got %+v, want a warning about the pool lab whose fix has %q", r.Checks, c.wantFix)
			}
		})
	}
}

func TestCheckMentionsEncryptionAtRestOnlyWithKeys(t *testing.T) {
	for routes, want := range map[string]int{"[{spec: {}}]": 0, "[{spec: {virtualHosts: [{certificate: tls}]}}]": 1} {
		o := &inspect.Objects{}
		if err := yaml.Unmarshal([]byte(routes), &o.Routes); err != nil {
			t.Fatal(err)
		}

		r := &Report{}
		r.checkSecurity(&Facts{Objects: o})
		if len(r.Checks) != want || want > 0 && !strings.Contains(r.Checks[0].Fix, "routecertificates.fairlead.dev") {
			t.Errorf("%s: got %+v, want %d reminders", routes, r.Checks, want)
		}
	}
}
