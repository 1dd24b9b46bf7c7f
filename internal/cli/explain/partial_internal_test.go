package explain

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestIngressFailsUntilItIsReadyAgain(t *testing.T) {
	for reasons, want := range map[string]bool{
		"Programmed IngressRejected": true,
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
