package cli

import (
	"fmt"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// announcementStages reports how a proxy attracts traffic. It returns nil if the proxy does not.
func announcementStages(p *v1alpha1.Proxy) []Stage {
	c := currentCondition(p.Status.Conditions, v1alpha1.ConditionAnnouncing, 0)
	if c == nil {
		return nil
	}
	r := Stage{Name: "announced", State: OK}
	if a := p.Status.Announcement; a != nil {
		r.Message = "the proxy announces " + countAddresses(a.Addresses)
		for _, s := range a.Subnets {
			r.Evidence = append(r.Evidence, Evidence{State: OK, Text: fmt.Sprintf("%s on %s: announcing proxies: %s", s.Address, s.Interface, strings.Join(s.Announcers, ", "))})
		}
		for _, s := range a.BGPSessions {
			e := Evidence{State: Broken, Text: "BGP session with " + s.Peer + ": down"}
			if s.Established {
				e = Evidence{State: OK, Text: "BGP session with " + s.Peer + ": established"}
			}
			r.Evidence = append(r.Evidence, e)
		}
	}
	if c.Status != metav1.ConditionTrue {
		r.fromCondition(c, announcementSeverity(c))
	}
	return []Stage{r}
}

// announcementSeverity returns the state for an Announcing condition that is not true.
func announcementSeverity(c *metav1.Condition) State {
	if c.Reason == v1alpha1.ReasonProxyDraining || c.Reason == v1alpha1.ReasonHeartbeatsMissing {
		return Warning
	}
	return Broken
}
