package epoch

import (
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Restarting a frozen proxy raises the epoch, but must not extend the deadline of an agent that has
// been down throughout.
func TestARestartProlongsNoWait(t *testing.T) {
	manager := func(s *stage) { s.Reconciler = New(s.Options) }
	renew := func(s *stage, l *coordinationv1.Lease) {
		l.Spec.RenewTime = &metav1.MicroTime{Time: time.Now()}
		if err := s.hub.Update(s.Context(), l); err != nil {
			s.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		agent, unheard bool                                // Whether the agent has a Lease, and whether the proxy never renews its own.
		before         func(*stage, *coordinationv1.Lease) // Runs before the epoch is raised.
		raises         func(*stage)
		anew           bool
	}{
		"agent never connected":                {},
		"agent Lease expired":                  {agent: true},
		"new manager saw the deadline":         {before: func(s *stage, _ *coordinationv1.Lease) { manager(s) }},
		"new manager did not see the deadline": {raises: func(s *stage) { manager(s); s.starts("p", 5) }, anew: true},
		"agent renewed its Lease":              {agent: true, before: renew, anew: true},
		"another proxy detects a restore":      {raises: func(s *stage) { s.starts("q", 5) }, anew: true},
		"both proxies detect a restore":        {raises: func(s *stage) { s.starts("q", 5); s.starts("p", 5) }, anew: true},
		"another proxy has an older epoch":     {raises: func(s *stage) { s.starts("q", 3); s.starts("p", 5) }},
		"proxy status comes from a backup":     {unheard: true, anew: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: "t", Name: v1alpha1.AgentLease}, Spec: coordinationv1.LeaseSpec{RenewTime: &metav1.MicroTime{Time: time.Now()}}}
				s := newStage(t, &v1alpha1.Tenant{Status: v1alpha1.TenantStatus{HubEpoch: 4, AgentEpoch: 3}})
				if c.agent {
					if err := s.hub.Create(t.Context(), lease); err != nil {
						t.Fatal(err)
					}
				}
				if !c.unheard {
					s.renews("p")
				}
				s.says(s.round(), 5, 3, Wait)
				s.says(s.round(), 5, 3, Wait)
				time.Sleep(time.Hour)
				if c.before != nil {
					c.before(s, lease)
				}
				s.says(s.round(), 5, 3, Wait-time.Hour)
				time.Sleep(time.Hour)
				s.says(s.round(), 5, 3, Wait-2*time.Hour)
				if c.raises == nil {
					c.raises = func(s *stage) { s.starts("p", 5) }
				}
				c.raises(s)
				left := Wait - 2*time.Hour
				if c.anew {
					left = Wait
				}
				s.says(s.round(), 6, 3, left)
				s.says(s.round(), 6, 3, left)
				time.Sleep(time.Hour)
				s.starts("p", 6) // A second restart does not extend the deadline either.
				s.starts("q", 4)
				if left -= time.Hour; c.unheard {
					left = Wait
				}
				s.says(s.round(), 7, 3, left)
				time.Sleep(left)
				if is := s.round(); is.Status.AgentEpoch != 7 {
					t.Errorf("agentEpoch did not advance after the deadline: %+v", is)
				}
			})
		})
	}
}
