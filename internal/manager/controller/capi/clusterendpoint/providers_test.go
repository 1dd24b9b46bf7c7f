package clusterendpoint

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

// warningLog records each warning as "reason: message".
type warningLog []string

func (w *warningLog) Event(_ *unstructured.Unstructured, kind, reason, message string) {
	if kind == "Warning" {
		*w = append(*w, reason+": "+message)
	}
}

func withAnnotation(name, value string) func(*unstructured.Unstructured) {
	return func(o *unstructured.Unstructured) {
		annotations := o.GetAnnotations()
		if annotations == nil {
			annotations = map[string]string{}
		}
		annotations[name] = value
		o.SetAnnotations(annotations)
	}
}

func TestCreatedLoadBalancerSuitsProviders(t *testing.T) {
	class := withAnnotation(clusterv1.ClassAnnotation, "edge")
	plane := func(kind string) func(*unstructured.Unstructured) {
		return refersTo("controlPlaneRef", controlPlane, kind)
	}
	infra := func(kind string) func(*unstructured.Unstructured) {
		return refersTo("infrastructureRef", infrastructure, kind)
	}
	ports := func(list string) func(*unstructured.Unstructured) {
		return withAnnotation("fairlead.dev/additional-ports", list)
	}
	topology := func(c *unstructured.Unstructured) {
		c.Object["spec"].(map[string]any)["topology"] = map[string]any{"version": "v1.37.0"}
	}

	for name, c := range map[string]struct {
		objects []client.Object
		want    string // The ports and requested addresses, or "" if no LoadBalancer is created.
	}{
		"RKE2":          {[]client.Object{clusterWith("", 0, class, plane("RKE2ControlPlane"))}, "[6443 9345] []"},
		"k0s":           {[]client.Object{clusterWith("", 0, class, plane("K0sControlPlane"))}, "[6443 8132 9443] []"},
		"listed ports":  {[]client.Object{clusterWith("", 0, class, plane("K0sControlPlane"), ports("50001, 6443"))}, "[6443 50001] []"},
		"no ports":      {[]client.Object{clusterWith("", 0, class, plane("K0sControlPlane"), ports(""))}, "[6443] []"},
		"invalid ports": {[]client.Object{clusterWith("", 0, class, ports("70000"))}, ""},
		"ClusterClass has not set the control plane yet": {[]client.Object{clusterWith("", 0, class, topology)}, ""},
		"class on the control plane object": {
			[]client.Object{
				clusterWith("", 0, topology, plane("KubeadmControlPlane")),
				providerObject(controlPlane, "v1beta2", "KubeadmControlPlane", "", class),
			},
			"[6443] []",
		},
		"address on the Metal3Cluster": {
			[]client.Object{clusterWith("", 0, class, infra("Metal3Cluster")), metal("192.0.2.9")},
			"[6443] [192.0.2.9]",
		},
		"address of the provider's load balancer": {
			[]client.Object{
				clusterWith("172.18.0.3", 6443, class, infra("DevCluster")),
				providerObject(infrastructure, "v1beta1", "DevCluster", "172.18.0.3"),
			},
			"[6443] []",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, hub := newTestReconciler(t, interceptor.Funcs{}, c.objects...)
			settle(t, r)

			list := &clusterv1.LoadBalancerList{}
			if err := hub.List(t.Context(), list); err != nil {
				t.Fatal(err)
			}
			got := ""
			for i := range list.Items {
				var numbers []int32
				for _, port := range list.Items[i].Spec.Ports {
					numbers = append(numbers, port.Port)
				}
				got += fmt.Sprint(numbers, list.Items[i].Spec.Addresses)
			}
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestClusterPollsForLateControlPlaneObject(t *testing.T) {
	r, _ := newTestReconciler(t, interceptor.Funcs{}, clusterWith("", 0, refersTo("controlPlaneRef", controlPlane, "KubeadmControlPlane")))
	if got := settle(t, r).RequeueAfter; got != pollInterval {
		t.Errorf("RequeueAfter = %s, want %s", got, pollInterval)
	}
}

func TestBlockedClusterIsToldTheFix(t *testing.T) {
	onAWS := refersTo("infrastructureRef", infrastructure, "AWSCluster")
	awsCluster := providerObject(infrastructure, "v1beta1", "AWSCluster", "elb.example.com")
	noAddress := func(l *clusterv1.LoadBalancer) {
		meta.SetStatusCondition(&l.Status.Conditions, metav1.Condition{
			Type:    clusterv1.ConditionAddressAllocated,
			Status:  metav1.ConditionFalse,
			Reason:  clusterv1.ReasonPoolExhausted,
			Message: "Add a range to the pool.",
		})
	}
	requests := func(l *clusterv1.LoadBalancer) { l.Spec.Addresses = []string{"192.0.2.9"} }

	// Fairlead recorded its own endpoint, but Cluster API wrote the provider's to the Cluster first.
	overtaken := endpointAt(key.Name, key.Name, "192.0.2.7")
	overtaken.Annotations = map[string]string{
		clusterv1.GeneratedFromAnnotation: "LoadBalancer",
		clusterv1.GeneratedForAnnotation:  "cluster-uid",
	}

	for name, c := range map[string]struct {
		objects []client.Object
		// published is the expected status and reason of EndpointPublished, or "" without a LoadBalancer.
		published string
		// fix is part of the only expected warning, or "" if none is expected.
		fix string
	}{
		"missing LoadBalancer": {[]client.Object{clusterWith("", 0, withLBName)}, "", "does not exist: create it"},
		"exhausted pool": {
			[]client.Object{clusterWith("", 0, withLBName), newLoadBalancer(lbName, noAddress)},
			"False/Pending", "Add a range to the pool.",
		},
		"requested address is not allocated": {
			[]client.Object{clusterWith("192.0.2.9", 6443, withLBName), newLoadBalancer(lbName, requests, noAddress)},
			"False/Pending", "Add a range to the pool.",
		},
		"missing port": {
			[]client.Object{
				clusterWith("", 0, withLBName, refersTo("controlPlaneRef", controlPlane, "RKE2ControlPlane")),
				newLoadBalancer(lbName, programmed),
			},
			"True/Published", "add 9345 to its spec.ports",
		},
		"provider's endpoint": {
			[]client.Object{clusterWith("elb.example.com", 6443, withLBName, onAWS), awsCluster.DeepCopy(), newLoadBalancer(lbName, programmed)},
			"False/LoadBalancerBypassed", "loadBalancerType=disabled",
		},
		"provider's endpoint overtakes Fairlead's": {
			[]client.Object{
				clusterWith("elb.example.com", 6443, withLBName, onAWS), awsCluster.DeepCopy(), newLoadBalancer(lbName, programmed), overtaken,
			},
			"False/LoadBalancerBypassed", "loadBalancerType=disabled",
		},
		"provider's endpoint is unused": {
			[]client.Object{clusterWith("api.example.com", 6443, withLBName, onAWS), awsCluster.DeepCopy(), newLoadBalancer(lbName, programmed)},
			"True/Published", "",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var warnings warningLog
			r, hub := newTestReconciler(t, interceptor.Funcs{}, c.objects...)
			r.Events = &warnings
			settle(t, r)

			l := &clusterv1.LoadBalancer{}
			if err := hub.Get(t.Context(), client.ObjectKey{Namespace: key.Namespace, Name: lbName}, l); client.IgnoreNotFound(err) != nil {
				t.Fatal(err)
			}
			published := ""
			if condition := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished); condition != nil {
				published = string(condition.Status) + "/" + condition.Reason
				if condition.Status == metav1.ConditionFalse && !strings.Contains(condition.Message, c.fix) {
					t.Errorf("condition message %q does not contain %q", condition.Message, c.fix)
				}
			}
			if published != c.published {
				t.Errorf("EndpointPublished = %q, want %q", published, c.published)
			}

			want := 1
			if c.fix == "" {
				want = 0
			}
			lacksFix := func(warning string) bool { return !strings.Contains(warning, c.fix) }
			if len(warnings) != want || slices.ContainsFunc(warnings, lacksFix) {
				t.Errorf("got warnings %q, want %d with %q", warnings, want, c.fix)
			}
		})
	}
}
