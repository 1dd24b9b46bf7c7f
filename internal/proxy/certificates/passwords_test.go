package certificates

import (
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestOnlyTrustedHubChangesPasswords(t *testing.T) {
	const first, second = "user:{PLAIN}first", "user:{PLAIN}second"
	id := lb.CertificateID{Tenant: "prod", Name: "users"}
	var served map[lb.CertificateID]*lb.Passwords
	s := &Source{}
	s.o.SetPasswords = func(files map[lb.CertificateID]*lb.Passwords) { served = files }

	for _, step := range []struct {
		name    string
		hub     []pair
		trusted bool
		want    string
	}{
		{name: "restored hub adds", hub: []pair{{ID: id, Passwords: first}}, want: first},
		{name: "restored hub replaces", hub: []pair{{ID: id, Passwords: second}}, want: first},
		{name: "restored hub removes", want: first},
		{name: "trusted hub replaces", hub: []pair{{ID: id, Passwords: second}}, trusted: true, want: second},
		{name: "trusted hub removes", trusted: true},
	} {
		s.update(step.hub, step.trusted)

		got := ""
		if file := served[id]; file != nil {
			got = file.Text
		}
		if got != step.want {
			t.Errorf("%s: got %q, want %q", step.name, got, step.want)
		}
	}
}
