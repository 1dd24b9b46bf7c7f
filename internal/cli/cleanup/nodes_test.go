package cleanup

import (
	"maps"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/cli/clitest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// The cleanup removes only Fairlead's annotations from Nodes, and works without the Machine CRD.
func TestCleanupRemovesNodeAnnotations(t *testing.T) {
	h := clitest.FakeHub(t, nil, clitest.NodeNamed("n1", "blue/api=active,green/api=active"), clitest.NodeNamed("n2", "unrelated value"))
	l, err := Run(t.Context(), h, Options{}, func(Line) {})
	if err != nil || l.State != Done || len(l.Machines) != 1 || l.Machines[0].String() != "Node n1" || l.Message != "cleaned up 0 Machines and 1 Node" {
		t.Fatalf("%+v, %v", l, err)
	}
	for name, want := range map[string]map[string]string{"n1": {"example.com/x": "y"}, "n2": clitest.NodeNamed("n2", "unrelated value").Annotations} {
		if got := clitest.GetNode(t, h, name).Annotations; !maps.Equal(got, want) {
			t.Errorf("%s has %v", name, got)
		}
	}
	if l, err := Run(t.Context(), h, Options{}, func(Line) {}); err != nil || l.State != Done || !strings.Contains(l.Message, "nothing to clean up") {
		t.Errorf("%+v, %v", l, err)
	}
	// Agents never annotate Nodes, so cleaning up after an agent leaves Nodes unchanged.
	h = clitest.FakeHub(t, clitest.ClusterAPIKinds(), client.Object(clitest.NodeNamed("n1", "blue/api=active")))
	if l, err := Run(t.Context(), h, Options{Agent: true}, func(Line) {}); err != nil || len(l.Machines) != 0 {
		t.Errorf("%+v, %v", l, err)
	}
}
