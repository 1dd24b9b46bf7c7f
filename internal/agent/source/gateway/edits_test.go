package gateway_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/test/framework/routeedits"
	v1 "k8s.io/api/core/v1"
)

// setSite changes the HTTPRoute and then its policy, in two seconds. Each rule gets ruleFields.
func (s *shop) setSite(policy *policyv1.RoutePolicy, site routeedits.Site, ruleFields string) {
	s.Helper()
	var rules []string
	for _, path := range site.Paths {
		rules = append(rules, `{matches: [{path: {value: `+path+`}}], `+ruleFields+`}`)
	}
	s.patchNow(s.route, fmt.Sprintf(`spec: {hostnames: [%s], rules: [%s]}`, strings.Join(site.Hosts, ", "), strings.Join(rules, ", ")))
	s.advance(time.Second)

	basicAuth := "null"
	if site.Password {
		basicAuth = "{secretName: users}"
	}
	const settings = `spec: {allowedSourceRanges: [%s], deniedSourceRanges: [%s], basicAuth: %s}`
	s.patchNow(policy, fmt.Sprintf(settings, site.Allow, site.Deny, basicAuth))
	s.advance(time.Second)
}

// forEachEdit calls test with a shop that serves the site before the edit.
func forEachEdit(t *testing.T, test func(*shop, *policyv1.RoutePolicy, routeedits.Edit)) {
	for _, edit := range routeedits.All() {
		t.Run(edit.Name, func(t *testing.T) {
			run(t, func(f *fixture) {
				s := newShop(f)
				s.create(&v1.Secret{Data: map[string][]byte{"auth": []byte(routeedits.Passwords)}}, "users", "{}")
				policy := s.createPolicy("access", onGateway, "maxBodyBytes: 1000")
				s.setSite(policy, edit.Before, webBackend)
				s.advance(settleTime)
				test(s, policy, edit)
			})
		})
	}
}

func TestEditWaitsForNodePortUnlessItTightensAccess(t *testing.T) {
	forEachEdit(t, func(s *shop, policy *policyv1.RoutePolicy, edit routeedits.Edit) {
		s.create(&v1.Service{}, "other", serviceWithoutNodePort)
		s.setSite(policy, edit.After, otherBackend)

		want := "shop/web:80"
		if edit.Tightens {
			want = "shop/other:81"
		}
		if got := s.servedRoute().Spec.VirtualHosts[0].Rules[0].Backend; got != want {
			s.Errorf("got the backend %q while the new node port is closed, want %q", got, want)
		}
	})
}

func TestRejectedEditServesOnlyWhatBothVersionsAllow(t *testing.T) {
	forEachEdit(t, func(s *shop, policy *policyv1.RoutePolicy, edit routeedits.Edit) {
		s.hub.setFaults(rejectTimeouts())
		s.setSite(policy, edit.After, `timeouts: {request: 5s}, `+webBackend)
		s.advance(2 * syncer.RejectedRetry)

		s.expectRoute(feedback.ConditionProgrammed, "False/Invalid")
		if got := routeedits.Served(&s.servedRoute().Spec); got != edit.Remaining {
			s.Errorf("the Route serves %q, want %q", got, edit.Remaining)
		}
	})
}
