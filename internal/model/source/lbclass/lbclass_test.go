package lbclass_test

import (
	"fmt"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
)

func check(class string) *diagnostic.Problem {
	switch class {
	case "":
		return &diagnostic.Problem{Reason: clusterv1.ReasonNoClass}
	case "missing":
		return &diagnostic.Problem{Reason: clusterv1.ReasonClassNotFound}
	}
	return nil
}

func TestSelect(t *testing.T) {
	const (
		internal = "fairlead.dev/internal=true"
		named    = "fairlead.dev/class=gold"
		typo     = "fairlead.dev/class=missing"
		intern   = "kubelb.expose=intern"
		extern   = "kubelb.expose=extern"
		pinned   = "fairlead.dev/multi-cluster=web"
	)
	hub := func(defaultClass, internalClass string, exposure *v1alpha1.Exposure) lbclass.Settings {
		tenant := &v1alpha1.Tenant{Spec: v1alpha1.TenantSpec{InternalClass: internalClass, Exposure: exposure}}
		return lbclass.Settings{Tenant: tenant, Default: defaultClass, Check: check}
	}
	full := hub("public", "private", &v1alpha1.Exposure{Extern: "edge", Intern: "office"})
	noExposure := hub("public", "private", nil)
	noInternal := hub("public", "", nil)
	noDefault := hub("", "", nil)
	moving := hub("public", "private", nil)
	moving.Tenant.Spec.ClassReplacements = []v1alpha1.ClassReplacement{
		{From: "public", To: "public-2"},
		{From: "private", To: "private-2"},
		{From: "gold", To: "gold-2"},
		{From: "old", To: "missing"},
		{From: "missing", To: "new"},
	}

	none := lbclass.Current{}
	served := func(class, record string) lbclass.Current {
		return lbclass.Current{Class: class, Record: record, Served: true}
	}
	unserved := func(class, record string) lbclass.Current { return lbclass.Current{Class: class, Record: record} }

	for _, c := range []struct {
		name, annotations string
		current           lbclass.Current
		settings          lbclass.Settings
		// want holds the outcome, the class, and the record in parentheses.
		want string
	}{
		// New objects.
		{"default", "", none, full, "Selected public ()"},
		{"no default", "", none, noDefault, "Unusable  ()"},
		{"named", named, none, full, "Selected gold (gold)"},
		{"typo", typo, none, full, "Unusable missing (missing)"},
		{"internal", internal, none, full, "Selected private (internalClass/private)"},
		{"not internal", "fairlead.dev/internal=false", none, full, "Selected public ()"},
		{"a cloud's internal", "networking.gke.io/load-balancer-type=Internal", none, full, "Selected private (internalClass/private)"},
		{"a cloud's public", "networking.gke.io/load-balancer-type=External", none, full, "Selected public ()"},
		{"extern", extern, none, full, "Selected edge (exposure.extern/edge)"},
		{"extern without exposure", extern, none, noExposure, "Selected public (exposure.extern/public)"},
		{"intern", intern, none, full, "Selected office (exposure.intern/office)"},
		{"intern without exposure", intern, none, noExposure, "Selected private (exposure.intern/private)"},
		{"misspelled exposure", "kubelb.expose=external", none, full, "Selected office (exposure.intern/office)"},
		{"intern without a class", intern, none, noInternal, "NoInternalClass  ()"},
		{"internal beats named", internal + " " + named, none, full, "Selected private (internalClass/private)"},
		{"named beats exposure", named + " " + intern, none, full, "Selected gold (gold)"},

		// The Tenant moves to other classes.
		{"new object during a move", "", none, moving, "Selected public-2 ()"},
		{"default is replaced", "", served("public", ""), moving, "Selected public-2 ()"},
		{"name is replaced", named, served("gold", "gold"), moving, "Selected gold-2 (gold)"},
		{"name stays replaced", named, served("gold-2", "gold"), moving, "Selected gold-2 (gold)"},
		{"name stays replaced at startup", named, served("gold-2", "gold"), lbclass.Settings{Check: check}, "Selected gold-2 (gold)"},
		{"internal is replaced", internal, served("private", "internalClass/private"), moving, "Selected private-2 (internalClass/private-2)"},
		{"unusable replacement", "", served("old", ""), moving, "Selected old ()"},
		{"pinned object stays", pinned, served("public", ""), moving, "Selected public ()"},
		{"new pinned object", pinned + " " + named, none, moving, "Selected gold (gold)"},
		{"pinned object does not move back", pinned + " " + named, served("gold-2", "gold"), moving, "Selected gold-2 (gold)"},
		{"pinned object leaves an unusable class", pinned, served("missing", ""), moving, "Selected new ()"},

		// The request changes.
		{"name added", named, served("public", ""), full, "Selected gold (gold)"},
		{"name removed", "", served("gold", "gold"), full, "Selected public ()"},
		{"name removed without a default", "", served("gold", "gold"), noDefault, "Selected gold ()"},
		{"typo while served", typo, served("gold", "gold"), full, "Blocked gold (gold)"},
		{"typo while not served", typo, unserved("gold", "gold"), full, "Unusable missing (missing)"},
		{"current class named", typo, served("missing", ""), full, "Selected missing (missing)"},
		{"internal added", internal, served("public", ""), full, "Selected private (internalClass/private)"},
		{"internal added without a class", internal, served("public", ""), noInternal, "NoInternalClass public ()"},
		{"internal class unusable", internal, served("gold", "gold"), hub("public", "missing", nil), "NoInternalClass gold (gold)"},
		{"internal removed", "", served("private", "internalClass/private"), full, "Selected public ()"},
		{"extern becomes intern", intern, served("edge", "exposure.extern/edge"), full, "Selected office (exposure.intern/office)"},

		// The hub's settings change.
		{"new default", "", served("old", ""), full, "Selected old ()"},
		{"new default while not served", "", unserved("old", ""), full, "Selected old ()"},
		{"still no default", "", served("", ""), noDefault, "Selected  ()"},
		{"old default deleted", "", served("missing", ""), full, "Selected missing ()"},
		{"old default deleted while not served", "", unserved("missing", ""), full, "Selected public ()"},
		{"new internal class", internal, served("old", "internalClass/old"), full, "Selected old (internalClass/old)"},
		{"new internal class while not served", internal, unserved("old", "internalClass/old"), full, "Selected private (internalClass/private)"},
		{"internal class unset", internal, unserved("old", "internalClass/old"), noInternal, "Selected old (internalClass/old)"},
		{"new intern class", intern, served("old", "exposure.intern/old"), full, "Selected old (exposure.intern/old)"},
		{"new extern class", extern, served("old", "exposure.extern/old"), full, "Selected old (exposure.extern/old)"},

		// The hub stored the record of an update, but rejected its class.
		{"rejected move to internal", internal, served("public", "internalClass/private"), full, "Selected private (internalClass/private)"},
		{"rejected move to named", named, served("public", "gold"), full, "Selected gold (gold)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			annotations := map[string]string{}
			for pair := range strings.FieldsSeq(c.annotations) {
				key, value, _ := strings.Cut(pair, "=")
				annotations[key] = value
			}

			choice := lbclass.Select(lbclass.RequestOf(annotations), c.current, c.settings)
			if got := fmt.Sprintf("%s %s (%s)", choice.Outcome, choice.Class, choice.Record); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
			if wantProblem := choice.Outcome == lbclass.Blocked || choice.Outcome == lbclass.Unusable; wantProblem != (choice.Problem != nil) {
				t.Errorf("got problem %v with outcome %s", choice.Problem, choice.Outcome)
			}
		})
	}
}
