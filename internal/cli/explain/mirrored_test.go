package explain

import (
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/clitest"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// setCondition sets a condition for the current generation of l.
func setCondition(l *clusterv1.LoadBalancer, kind, reason, message string, yes bool) {
	c := metav1.Condition{Type: kind, Status: metav1.ConditionFalse, Reason: reason, Message: message, ObservedGeneration: l.Generation}
	if yes {
		c.Status = metav1.ConditionTrue
	}
	meta.SetStatusCondition(&l.Status.Conditions, c)
}

// For a LoadBalancer in a Cluster API management cluster, the explain command uses the
// LoadBalancer's copy in the hub if it can read it, and the original's conditions otherwise.
func TestExplainMirroredLoadBalancer(t *testing.T) {
	fresh := func() *clusterv1.LoadBalancer {
		l := clitest.MirroredLoadBalancer("api", nil)
		l.Generation = 4
		setCondition(l, clusterv1.ConditionMirrored, clusterv1.ReasonAsExpected, "Mirrored to LoadBalancer mgmt/x in the hub.", true)
		for _, kind := range []string{clusterv1.ConditionAccepted, clusterv1.ConditionAddressAllocated, clusterv1.ConditionProgrammed} {
			setCondition(l, kind, kind, "", true)
		}
		setCondition(l, clusterv1.ConditionEndpointPublished, clusterv1.ReasonPublished, "", true)
		return l
	}
	key := client.ObjectKeyFromObject(fresh())
	inHub := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{
		Namespace: "mgmt", Name: hubname.Mirror(key), Generation: 7, Annotations: map[string]string{v1alpha1.AnnotationOrigin: hubname.MirrorOrigin(key)},
	}}
	setCondition(inHub, clusterv1.ConditionAccepted, clusterv1.ReasonClassNotFound, "There is no class edge.", false)
	for name, c := range map[string]struct {
		change   func(*clusterv1.LoadBalancer)
		hub      *RemoteHub
		served   bool
		stages   string
		wantText string
	}{
		"no problems": {nil, nil, true, "mirrored=ok accepted=ok address=ok programmed=ok endpoint=ok", "--hub-kubeconfig"},
		"hub unreachable": {func(l *clusterv1.LoadBalancer) {
			setCondition(l, clusterv1.ConditionMirrored, "HubUnreachable", "The hub is unreachable.", false)
		}, nil, false, "mirrored=broken accepted=ok address=ok programmed=ok endpoint=ok", "The hub is unreachable."},
		"stale conditions": {func(l *clusterv1.LoadBalancer) { l.Generation++ }, nil, false, "mirrored=waiting accepted=waiting address=waiting programmed=waiting endpoint=warning", "not synced to the hub yet"},
		"two endpoints": {func(l *clusterv1.LoadBalancer) {
			setCondition(l, clusterv1.ConditionEndpointPublished, clusterv1.ReasonEndpointConflict, "Two.", false)
		}, nil, true, "mirrored=ok accepted=ok address=ok programmed=ok endpoint=warning", "Two."},
		"rejected in the hub":  {nil, &RemoteHub{Namespace: "mgmt", Objects: &inspect.Objects{LoadBalancers: []*clusterv1.LoadBalancer{inHub}}}, false, "mirrored=ok tenant=ok accepted=broken", "There is no class edge."},
		"missing from the hub": {nil, &RemoteHub{Namespace: "other", Objects: &inspect.Objects{LoadBalancers: []*clusterv1.LoadBalancer{inHub}}}, false, "mirrored=ok tenant=ok accepted=broken", "hub namespace other, but no copy exists"},
	} {
		l := fresh()
		if c.change != nil {
			c.change(l)
		}
		e := LoadBalancer(&inspect.Objects{LoadBalancers: []*clusterv1.LoadBalancer{l}}, key, c.hub)
		var stages, words []string
		for _, r := range e.Stages {
			stages, words = append(stages, r.Name+"="+string(r.State)), append(words, r.Message)
		}
		if got := strings.Join(stages, " "); e.Served != c.served || !strings.HasPrefix(got, c.stages) || !strings.Contains(strings.Join(words, " "), c.wantText) {
			t.Errorf("%s: served %v, %s: %q", name, e.Served, got, words)
		}
	}
}
