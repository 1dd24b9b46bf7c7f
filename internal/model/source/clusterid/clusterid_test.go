package clusterid_test

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	coordinationv1 "k8s.io/api/coordination/v1"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

func TestOnlyClusterThatRanWithoutIDKeepsNone(t *testing.T) {
	lease := func(uid string, id clusterid.ID) *coordinationv1.Lease {
		annotations := map[string]string{v1alpha1.AnnotationClusterUID: uid, v1alpha1.AnnotationClusterID: string(id)}
		return &coordinationv1.Lease{Annotations: annotations}
	}

	const own = "ca978112ca" // Changing it would move the connections of all clusters.
	for name, c := range map[string]struct {
		lease *coordinationv1.Lease
		want  clusterid.ID
	}{
		"first start":                {nil, own},
		"restart":                    {lease("a", own), own},
		"upgrade":                    {lease("a", ""), ""},
		"after a cluster without ID": {lease("b", ""), own},
		"after another cluster":      {lease("b", clusterid.FromUID("b")), own},
	} {
		if got := clusterid.Resolve("a", nil, c.lease, nil); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestNodesIdentifyClusterWithoutIDIfLeaseIsLost(t *testing.T) {
	group := v1alpha1.TargetGroup{Labels: map[string]string{v1alpha1.LabelTargets: v1alpha1.TargetsNodes}}
	group.Spec.Targets = []v1alpha1.Target{{UID: "in-group"}}

	for node, want := range map[types.UID]clusterid.ID{"in-group": "", "other": clusterid.FromUID("a")} {
		if got := clusterid.Resolve("a", []v1.Node{{UID: node}}, nil, []v1alpha1.TargetGroup{group}); got != want {
			t.Errorf("with the Node %s: got %q, want %q", node, got, want)
		}
	}
}
