package v1beta1

import "testing"

func TestOnlyWorkInProgressIsTransient(t *testing.T) {
	for reason, want := range map[string]bool{
		ReasonPending:           true,
		ReasonWaitingForProxies: true,
		ReasonDeleting:          false,
		ReasonNoProxies:         false,
		ReasonPoolExhausted:     false,
		ReasonProgrammed:        false,
		"":                      false,
	} {
		if got := IsTransient(reason); got != want {
			t.Errorf("IsTransient(%q) = %t, want %t", reason, got, want)
		}
	}
}
