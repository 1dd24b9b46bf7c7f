package clusterendpoint

import (
	"fmt"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

// eventLog records event reasons. If a message lacks a final period, eventLog records the message
// too, so that the comparison with the expected reasons fails.
type eventLog []string

func (h *eventLog) Event(_ *unstructured.Unstructured, _, reason, message string) {
	*h = append(*h, reason)
	if !strings.HasSuffix(message, ".") {
		*h = append(*h, message)
	}
}

func TestClassAnnotationCreatesLoadBalancer(t *testing.T) {
	withClass := func(class string, more ...string) func(*unstructured.Unstructured) {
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
	generatedEndpoint := endpointAt(key.Name, key.Name, "192.0.2.9")
	generatedEndpoint.Annotations = map[string]string{clusterv1.GeneratedFromAnnotation: "LoadBalancer", clusterv1.GeneratedForAnnotation: "cluster-uid"}
	for name, c := range map[string]struct {
		objects []client.Object
		want    string // Formatted as name, class, port→targetPort, endpoint and addresses.
		events  string
	}{
		"default name":         {[]client.Object{clusterWith("", 0, withClass("edge"))}, "my-cluster-api edge 6443→6443 none []", EventCreated},
		"custom name":          {[]client.Object{clusterWith("", 0, withClass("edge", targetstate.NameAnnotation, "mine"))}, "mine edge 6443→6443 none []", EventCreated},
		"existing endpoint":    {[]client.Object{clusterWith("api.example.com", 443, withClass("edge"))}, "my-cluster-api edge 443→6443 api.example.com:443 []", EventCreated},
		"custom endpoint port": {[]client.Object{clusterWith("", 0, withClass("edge"), listens)}, "my-cluster-api edge 8443→6443 none []", EventCreated},
		"custom bind port": {
			[]client.Object{clusterWith("", 0, withClass("edge"), refersTo("controlPlaneRef", controlPlane, "KubeadmControlPlane")), kubeadmBinding(7443, 7443)},
			"my-cluster-api edge 6443→7443 none []", EventCreated,
		},
		"the InfraCluster does not exist yet": {
			[]client.Object{clusterWith("", 0, withClass("edge"), refersTo("infrastructureRef", infrastructure, "VSphereCluster"))}, "", EventWaiting,
		},
		"the Cluster's address is requested": {
			[]client.Object{clusterWith("192.0.2.9", 6443, withClass("edge"))}, "my-cluster-api edge 6443→6443 192.0.2.9:6443 [192.0.2.9]", EventCreated,
		},
		"previous address is requested again": {
			[]client.Object{clusterWith("192.0.2.9", 6443, withClass("edge")), generatedEndpoint}, "my-cluster-api edge 6443→6443 192.0.2.9:6443 [192.0.2.9]", EventCreated,
		},
		"paused Cluster": {[]client.Object{clusterWith("", 0, withClass("edge", clusterv1.PausedAnnotation, ""))}, "", ""},
		"Tenant namespace": {
			[]client.Object{clusterWith("", 0, withClass("edge")), &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: key.Namespace}}}, "", EventNotCreated,
		},
		"already exists": {
			[]client.Object{clusterWith("", 0, withClass("edge")), newLoadBalancer("my-cluster-api")}, "my-cluster-api edge 53→0 none []", "",
		},
		"exists with another class": {
			[]client.Object{clusterWith("", 0, withClass("other")), newLoadBalancer("my-cluster-api")}, "my-cluster-api edge 53→0 none []", EventClassMismatch,
		},
		"exists for another Cluster": {
			[]client.Object{clusterWith("", 0, withClass("edge")), newLoadBalancer("my-cluster-api", func(l *clusterv1.LoadBalancer) { l.Spec.ClusterName = "other" })},
			"my-cluster-api edge 53→0 none []", EventNotCreated,
		},
	} {
		t.Run(name, func(t *testing.T) {
			var events eventLog
			r, hub := newTestReconciler(t, interceptor.Funcs{}, c.objects...)
			r.Events = &events
			settle(t, r)
			list := &clusterv1.LoadBalancerList{}
			if err := hub.List(t.Context(), list); err != nil {
				t.Fatal(err)
			}
			got := ""
			for i := range list.Items {
				l := &list.Items[i]
				host := "none"
				if h := hostPort(l.Spec.Endpoint); h.IsComplete() {
					host = h.String()
				}
				got += fmt.Sprintf("%s %s %d→%d %s %v", l.Name, l.Spec.ClassName, l.Spec.Ports[0].Port, l.Spec.Ports[0].TargetPort, host, l.Spec.Addresses)
				if o := l.OwnerReferences; c.events == EventCreated && (len(o) != 1 || o[0].UID != "cluster-uid" || l.Spec.Role != clusterv1.RoleControlPlane || l.Spec.ClusterName != key.Name) {
					t.Errorf("wrong owner, role or cluster name: %+v", l)
				}
			}
			if got != c.want {
				t.Errorf("LoadBalancers = %q, want %q", got, c.want)
			}
			if cond := strings.Join(events, " "); cond != c.events {
				t.Errorf("events = %q, want %q", cond, c.events)
			}
		})
	}
}
