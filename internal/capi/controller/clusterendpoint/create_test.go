package clusterendpoint

import (
	"fmt"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

// eventLog records event reasons. It also records messages without a final period, to fail the
// test.
type heard []string

func (h *heard) Event(_ *unstructured.Unstructured, _, reason, message string) {
	*h = append(*h, reason)
	if !strings.HasSuffix(message, ".") {
		*h = append(*h, message)
	}
}

func TestTheAnnotationMakesALoadBalancer(t *testing.T) {
	asks := func(class string, more ...string) func(*unstructured.Unstructured) {
		return func(c *unstructured.Unstructured) {
			a := map[string]string{clusterv1.ClassAnnotation: class}
			for i := 0; i < len(more); i += 2 {
				a[more[i]] = more[i+1]
			}
			c.SetAnnotations(a)
		}
	}
	listens := func(c *unstructured.Unstructured) {
		c.Object["spec"].(map[string]any)["clusterNetwork"] = map[string]any{"apiServerPort": int64(8443)}
	}
	mirror := endpointAt(key.Name, key.Name, "192.0.2.9")
	mirror.Annotations = map[string]string{clusterv1.GeneratedFromAnnotation: "LoadBalancer", clusterv1.GeneratedForAnnotation: "cluster-uid"}
	for name, c := range map[string]struct {
		objects []client.Object
		want    string // Formatted as name, class, port→targetPort, endpoint and addresses.
		events  string
	}{
		"default name":           {[]client.Object{clusterWith("", 0, asks("edge"))}, "my-cluster-api edge 6443→6443 none []", EventMade},
		"custom name":            {[]client.Object{clusterWith("", 0, asks("edge", lifecycle.NameAnnotation, "mine"))}, "mine edge 6443→6443 none []", EventMade},
		"existing endpoint":      {[]client.Object{clusterWith("api.example.com", 443, asks("edge"))}, "my-cluster-api edge 443→6443 api.example.com:443 []", EventMade},
		"custom API server port": {[]client.Object{clusterWith("", 0, asks("edge"), listens)}, "my-cluster-api edge 8443→8443 none []", EventMade},
		"address from another source is not requested": {
			[]client.Object{clusterWith("192.0.2.9", 6443, asks("edge"))}, "my-cluster-api edge 6443→6443 192.0.2.9:6443 []", EventMade,
		},
		"previous address is requested again": {
			[]client.Object{clusterWith("192.0.2.9", 6443, asks("edge")), mirror}, "my-cluster-api edge 6443→6443 192.0.2.9:6443 [192.0.2.9]", EventMade,
		},
		"paused Cluster": {[]client.Object{clusterWith("", 0, asks("edge", clusterv1.PausedAnnotation, ""))}, "", ""},
		"Tenant namespace": {
			[]client.Object{clusterWith("", 0, asks("edge")), &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: key.Namespace}}}, "", EventNotMade,
		},
		"already exists": {
			[]client.Object{clusterWith("", 0, asks("edge")), balancer("my-cluster-api")}, "my-cluster-api edge 53→0 none []", "",
		},
		"exists with another class": {
			[]client.Object{clusterWith("", 0, asks("other")), balancer("my-cluster-api")}, "my-cluster-api edge 53→0 none []", EventOtherClass,
		},
		"exists for another Cluster": {
			[]client.Object{clusterWith("", 0, asks("edge")), balancer("my-cluster-api", func(l *clusterv1.LoadBalancer) { l.Spec.ClusterName = "other" })},
			"my-cluster-api edge 53→0 none []", EventNotMade,
		},
	} {
		t.Run(name, func(t *testing.T) {
			var events heard
			r, hub := stage(t, interceptor.Funcs{}, c.objects...)
			r.Events = &events
			rest(t, r)
			list := &clusterv1.LoadBalancerList{}
			if err := hub.List(t.Context(), list); err != nil {
				t.Fatal(err)
			}
			got := ""
			for i := range list.Items {
				l := &list.Items[i]
				host := "none"
				if h := hostPort(l.Spec.Endpoint); h.Whole() {
					host = h.String()
				}
				got += fmt.Sprintf("%s %s %d→%d %s %v", l.Name, l.Spec.ClassName, l.Spec.Ports[0].Port, l.Spec.Ports[0].TargetPort, host, l.Spec.Addresses)
				if o := l.OwnerReferences; c.events == EventMade && (len(o) != 1 || o[0].UID != "cluster-uid" || l.Spec.Role != clusterv1.RoleControlPlane || l.Spec.ClusterName != key.Name) {
					t.Errorf("wrong owner, role or cluster name: %+v", l)
				}
			}
			if got != c.want {
				t.Errorf("LoadBalancers = %q, want %q", got, c.want)
			}
			if said := strings.Join(events, " "); said != c.events {
				t.Errorf("events = %q, want %q", said, c.events)
			}
		})
	}
}
