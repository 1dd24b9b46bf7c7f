package explain

import (
	"fmt"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// announcementStages reports how a proxy attracts traffic. It returns nil if the proxy does not.
func announcementStages(p *v1alpha1.Proxy) []output.Stage {
	c := inspect.CurrentCondition(p.Status.Conditions, v1alpha1.ConditionAnnouncing, 0)
	if c == nil {
		return nil
	}
	r := output.Stage{Name: "announced", State: output.OK}
	if a := p.Status.Announcement; a != nil {
		r.Message = "the proxy announces " + output.CountAddresses(a.Addresses)
		for _, s := range a.Subnets {
			r.Evidence = append(r.Evidence, output.Evidence{State: output.OK, Text: fmt.Sprintf("%s on %s: announcing proxies: %s", s.Address, s.Interface, strings.Join(s.Announcers, ", "))})
		}
		for _, s := range a.BGPSessions {
			e := output.Evidence{State: output.Broken, Text: "BGP session with " + s.Peer + ": down"}
			if s.Established {
				e = output.Evidence{State: output.OK, Text: "BGP session with " + s.Peer + ": established"}
			}
			r.Evidence = append(r.Evidence, e)
		}
	}
	if c.Status != metav1.ConditionTrue {
		r.FromCondition(c, inspect.AnnouncementSeverity(c))
	}
	return []output.Stage{r}
}
