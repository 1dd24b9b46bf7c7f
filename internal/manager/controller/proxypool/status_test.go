package proxypool

import (
	"fmt"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestPoolIsReadyUnlessItsSettingsFailOnEveryLiveProxy(t *testing.T) {
	failing := func(reason string, sessions ...v1alpha1.BGPSession) member {
		return member{live: true, status: &v1alpha1.ProxyStatus{
			Conditions:   []metav1.Condition{{Type: v1alpha1.ConditionAnnouncing, Status: metav1.ConditionFalse, Reason: reason}},
			Announcement: &v1alpha1.ProxyAnnouncement{BGPSessions: sessions},
		}}
	}
	working := member{live: true, status: &v1alpha1.ProxyStatus{}}
	noInterface := failing(v1alpha1.ReasonNoInterface)
	unreachable := member{status: noInterface.status}
	up, down := v1alpha1.BGPSession{Established: true}, v1alpha1.BGPSession{}

	for name, c := range map[string]struct {
		members []member
		want    string
	}{
		"no proxies":         {nil, "0/0 Ready=True/Ready Degraded=True/NoProxies"},
		"working":            {[]member{working, working}, "2/2 Ready=True/Ready Degraded=False/AsExpected"},
		"draining":           {[]member{failing(v1alpha1.ReasonProxyDraining)}, "1/1 Ready=True/Ready Degraded=False/AsExpected"},
		"all unreachable":    {[]member{unreachable}, "0/1 Ready=True/Ready Degraded=True/LeaseExpired"},
		"one host fails":     {[]member{working, noInterface}, "2/2 Ready=True/Ready Degraded=True/NoInterface"},
		"live hosts fail":    {[]member{unreachable, noInterface}, "1/2 Ready=False/NoInterface Degraded=True/NoInterface"},
		"one router is down": {[]member{failing(v1alpha1.ReasonBGPSessionDown, up, down)}, "1/1 Ready=True/Ready Degraded=True/BGPSessionDown"},
		"no BGP session":     {[]member{failing(v1alpha1.ReasonBGPSessionDown, down)}, "1/1 Ready=False/BGPSessionDown Degraded=True/BGPSessionDown"},
	} {
		pool := &v1alpha1.ProxyPool{}
		setStatus(pool, c.members)

		got := fmt.Sprintf("%d/%d", *pool.Status.LiveProxies, *pool.Status.Proxies)
		for _, condition := range pool.Status.Conditions {
			got += fmt.Sprintf(" %s=%s/%s", condition.Type, condition.Status, condition.Reason)
		}
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
