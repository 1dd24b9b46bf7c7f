package translate

import (
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func loadBalancerWithOrigin(origin string) *clusterv1.LoadBalancer {
	return &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{v1alpha1.AnnotationOrigin: origin}}}
}

func TestMessagesNameFieldsThatUserKnows(t *testing.T) {
	const ofService = "Service/shop/web"
	for _, c := range []struct{ origin, path, want string }{
		{"", "spec.sourceRanges", "spec.sourceRanges: bad"},
		{"", "", "bad"},
		{"LoadBalancer/clusters/api", "spec.ports[1].protocol", "spec.ports[1].protocol: bad"},
		{ofService, "spec.sourceRanges[2]", "spec.loadBalancerSourceRanges: bad"},
		{ofService, "spec.proxyProtocol", "metadata.annotations[fairlead.dev/proxy-protocol]: bad"},
		{ofService, "spec.proxy.sourceIP", "bad"},
		{ofService, "spec.ports[1].protocol", "bad"},
		{ofService, "spec.ports", "spec.ports: bad"},
		{ofService, "spec.trafficDistribution", "spec.trafficDistribution: bad"},
		{"Gateway/shop/edge", "spec.className", "bad"},
		{"Ingresses/public", "spec.className", "bad"},
	} {
		if got := WithField(loadBalancerWithOrigin(c.origin), c.path, "bad"); got != c.want {
			t.Errorf("origin %q, field %q: got %q, want %q", c.origin, c.path, got, c.want)
		}
	}
}

func TestRejectedTargetsAreDescribedInTermsOfUser(t *testing.T) {
	const cause = " is ignored because it has no UID; set one"
	for name, c := range map[string]struct {
		origin     string
		labels     map[string]string
		wantPrefix string
	}{
		"hub user": {
			wantPrefix: `TargetGroup group: spec.targets[0].uid: target "a"` + cause + "; spec.targets[1].uid: ",
		},
		"Nodes": {
			origin:     "Service/shop/web",
			labels:     map[string]string{v1alpha1.LabelTargets: v1alpha1.TargetsNodes},
			wantPrefix: `Node "a"` + cause + " (first of 2 problems)",
		},
		"Pods": {
			origin:     "Gateway/shop/edge",
			labels:     map[string]string{v1alpha1.LabelPods: "web"},
			wantPrefix: `Pod "a"` + cause + " (first of 2 problems)",
		},
	} {
		g := &v1alpha1.TargetGroup{
			ObjectMeta: metav1.ObjectMeta{Name: "group", Labels: c.labels},
			Spec:       v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Name: "a"}, {Name: "b"}}},
		}

		summary := DescribeGroupProblems(g, ValidateTargetGroup(g, nil, Admission{}))

		if got := WithGroup(loadBalancerWithOrigin(c.origin), g, summary); !strings.HasPrefix(got, c.wantPrefix) {
			t.Errorf("%s: got %q, want the prefix %q", name, got, c.wantPrefix)
		}
	}
}

func TestMessagesTellExternalHostsFromPods(t *testing.T) {
	for set, want := range map[string]string{"external-abcdefghij": "external host", "external-pods-abcdefghij": "Pod"} {
		g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{v1alpha1.LabelPods: set}}}
		if got := targetNoun(g); got != want {
			t.Errorf("set %s: got %q, want %q", set, got, want)
		}
	}
}
