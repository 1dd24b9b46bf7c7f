package explain

import (
	"net/netip"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestIngressFailsUntilItIsReadyAgain(t *testing.T) {
	for reasons, want := range map[string]bool{
		"Programmed IngressRejected": true,
		"Programmed NotServed":       true,
		"IngressRejected Programmed": false,
		"Programmed NodePortBypass":  false,
	} {
		var events []EventLine
		for i, reason := range strings.Fields(reasons) {
			events = append(events, EventLine{Reason: reason, LastSeen: metav1.Unix(int64(i), 0)})
		}
		if got := unresolvedFailure(events); (got != nil) != want {
			t.Errorf("%s: got %+v, want a failure: %t", reasons, got, want)
		}
	}
}

func TestWaitingLoadBalancerDoesNotMakeAddressExplanationPartial(t *testing.T) {
	o := &inspect.Objects{}
	o.LoadBalancers = []*clusterv1.LoadBalancer{{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"},
		Spec:       clusterv1.LoadBalancerSpec{Addresses: []string{"192.0.2.7"}},
	}}

	e := Address(o, netip.MustParseAddr("192.0.2.7"))
	if last := e.Stages[len(e.Stages)-1]; last.Name != "waiting" {
		t.Errorf("got the last stage %q, want waiting", last.Name)
	}
	if e.Partial {
		t.Error("the explanation is partial, although no request failed")
	}
}
