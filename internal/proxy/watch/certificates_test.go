package watch

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/util/sets"
)

func TestCertificateMirrorForgetsKeysOutsideItsScope(t *testing.T) {
	m := new(Client).MirrorCertificates(make(chan struct{}, 1))
	stopped := sets.New[string]()
	start := func(source keySource) *runningMirror {
		return &runningMirror{Mirror: &Mirror{changed: m.changed}, stop: func() { stopped.Insert(source.namespace) }}
	}

	m.setScope(&scope{keyNamespaces: sets.New("moved", "forbidden")}, start)
	if err := m.sources[keySource{"moved", certificateResource}].newStore().Replace([]any{&v1alpha1.RouteCertificate{}}, "1"); err != nil {
		t.Fatal(err)
	}
	objects, unlisted, known := m.List()
	expectSet(t, "unlisted namespaces", unlisted, "forbidden")
	if len(objects) != 1 || known {
		t.Errorf("before Routes are listed: got %d certificates, known: %t; want 1, false", len(objects), known)
	}

	m.setScope(&scope{keyNamespaces: sets.New("forbidden"), routeNamespaces: sets.New[string]()}, start)
	objects, _, known = m.List()
	expectSet(t, "stopped watches", stopped, "moved")
	if len(objects) != 0 || !known {
		t.Errorf("after the move: got %d certificates, known: %t; want 0, true", len(objects), known)
	}
}
