package contract

import (
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

func TestMalformedSpecPausedCountsAsPaused(t *testing.T) {
	for value, want := range map[any]bool{true: true, false: false, "no": true} {
		cluster := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{"paused": value}}}
		if paused, message := IsPaused(cluster), PauseMessage(cluster); paused != want || (message != "") != want {
			t.Errorf("spec.paused %v: IsPaused() = %t, PauseMessage() = %q, want paused = %t", value, paused, message, want)
		}
	}
}
