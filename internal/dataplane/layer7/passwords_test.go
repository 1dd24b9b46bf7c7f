package layer7

import (
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestRouteIsPendingWhileItsPasswordsAreOutdated(t *testing.T) {
	for name, c := range map[string]struct {
		expected, received string
		isPending          bool
	}{
		"the Route arrived first":           {expected: "100", received: "99", isPending: true},
		"both have arrived":                 {expected: "100", received: "100"},
		"the file arrived first":            {expected: "99", received: "100"},
		"the versions name one cluster":     {expected: "100@a", received: "99@a", isPending: true},
		"a new cluster wrote the file":      {expected: "100@a", received: "99@b"},
		"other texts differ":                {expected: "june", received: "may", isPending: true},
		"an older agent wrote the file":     {expected: "100"},
		"the Route's author set no version": {received: "100"},
	} {
		route := &lb.Route{
			Hosts:            []lb.VirtualHost{{Rules: []*lb.Rule{{BasicAuth: &lb.BasicAuth{Credentials: "users"}}}}},
			PasswordVersions: map[string]string{"users": c.expected},
		}
		file := lb.ParsePasswords("ann:{PLAIN}secret")
		file.Version = c.received

		problems := passwordProblems("prod", route, map[lb.CertificateID]*lb.Passwords{{Tenant: "prod", Name: "users"}: file})
		if isPending := len(problems) == 1 && problems[0].Reason == "Pending"; isPending != c.isPending {
			t.Errorf("%s: got the problems %v, want pending: %t", name, problems, c.isPending)
		}
	}
}
