package app

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

func TestLoggerNamesEventSources(t *testing.T) {
	var out strings.Builder
	log, err := NewLogger(&out, LogOptions{Format: "json", Level: "info"})
	if err != nil {
		t.Fatal(err)
	}

	nodes := source.Kind(nil, &corev1.Node{}, &handler.TypedEnqueueRequestForObject[*corev1.Node]{}, predicate.TypedFuncs[*corev1.Node]{})
	log.Info("Starting EventSource", "source", nodes)
	if got := out.String(); !strings.Contains(got, "v1.Node") || strings.Contains(got, "ERROR") {
		t.Errorf("got the log line %s", got)
	}
}
