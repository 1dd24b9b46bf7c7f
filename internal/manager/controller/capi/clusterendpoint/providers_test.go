package clusterendpoint

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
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

func controlPlaneOf(kind string) *unstructured.Unstructured {
	return providerObject(controlPlane, "v1beta2", kind, "")
}

// kubeadmBinding returns a KubeadmControlPlane whose first and later API servers listen on the given ports.
func kubeadmBinding(first, later int64) *unstructured.Unstructured {
	binding := func(port int64) map[string]any {
		return map[string]any{"localAPIEndpoint": map[string]any{"bindPort": port}}
	}
	o := controlPlaneOf("KubeadmControlPlane")
	o.Object["spec"] = map[string]any{"kubeadmConfigSpec": map[string]any{
		"initConfiguration": binding(first),
		"joinConfiguration": map[string]any{"controlPlane": binding(later)},
	}}
	return o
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
		"RKE2":          {[]client.Object{clusterWith("", 0, class, plane("RKE2ControlPlane")), controlPlaneOf("RKE2ControlPlane")}, "[6443 9345] []"},
		"k0s":           {[]client.Object{clusterWith("", 0, class, plane("K0sControlPlane")), controlPlaneOf("K0sControlPlane")}, "[6443 8132 9443] []"},
		"listed ports":  {[]client.Object{clusterWith("", 0, class, plane("K0sControlPlane"), ports("50001, 6443")), controlPlaneOf("K0sControlPlane")}, "[6443 50001] []"},
		"no ports":      {[]client.Object{clusterWith("", 0, class, plane("K0sControlPlane"), ports("")), controlPlaneOf("K0sControlPlane")}, "[6443] []"},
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
	kubeadm := refersTo("controlPlaneRef", controlPlane, "KubeadmControlPlane")
	duplicate := func(l *clusterv1.LoadBalancer) {
		meta.SetStatusCondition(&l.Status.Conditions, metav1.Condition{
			Type:    clusterv1.ConditionDegraded,
			Status:  metav1.ConditionTrue,
			Reason:  clusterv1.ReasonDuplicateAddress,
			Message: "Another host answers.",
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
				controlPlaneOf("RKE2ControlPlane"),
				newLoadBalancer(lbName, programmed),
			},
			"True/Published", "add 9345 to its spec.ports",
		},
		"duplicate address": {
			[]client.Object{clusterWith("", 0, withLBName), newLoadBalancer(lbName, programmed, duplicate)},
			"False/Pending", "Another host answers",
		},
		"duplicate of a requested address": {
			[]client.Object{clusterWith("192.0.2.7", 6443, withLBName), newLoadBalancer(lbName, programmed, duplicate)},
			"False/Pending", "Another host answers",
		},
		"unused apiServerPort": {
			[]client.Object{clusterWith("", 0, withLBName, withAPIServerPort), newLoadBalancer(lbName, programmed)},
			"True/Published", "does not have its spec.clusterNetwork.apiServerPort 443",
		},
		"wrong target port": {
			[]client.Object{clusterWith("", 0, withLBName, kubeadm), kubeadmBinding(7443, 7443), newLoadBalancer(lbName, programmed)},
			"True/Published", "listen on port 7443",
		},
		"different bind ports": {
			[]client.Object{clusterWith("", 0, withLBName, kubeadm), kubeadmBinding(6443, 7443), newLoadBalancer(lbName, programmed)},
			"True/Published", "set the same bindPort",
		},
		"unused endpoint": {
			[]client.Object{
				clusterWith("192.0.2.7", 6443, withLBName, refersTo("infrastructureRef", infrastructure, "VSphereCluster")),
				providerObject(infrastructure, "v1beta1", "VSphereCluster", "192.0.2.1"),
				newLoadBalancer(lbName, programmed),
			},
			"True/Published", "192.0.2.1:6443 of VSphereCluster mine is not used",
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

func TestEndpointIsPublishedOnlyWhenItIsFinal(t *testing.T) {
	onVSphere := refersTo("infrastructureRef", infrastructure, "VSphereCluster")
	for name, c := range map[string]struct {
		objects []client.Object
	}{
		"missing InfraCluster": {objects: []client.Object{clusterWith("", 0, withLBName, onVSphere), newLoadBalancer(lbName, programmed)}},
		"another address on the InfraCluster": {objects: []client.Object{
			clusterWith("", 0, withLBName, onVSphere),
			providerObject(infrastructure, "v1beta1", "VSphereCluster", "192.0.2.1"),
			newLoadBalancer(lbName, programmed),
		}},
		"another address for kubeadm": {objects: []client.Object{
			clusterWith("", 0, withLBName, refersTo("controlPlaneRef", controlPlane, "KubeadmControlPlane")),
			kubeadmWithEndpoint("192.0.2.1:6443"),
			newLoadBalancer(lbName, programmed),
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r, hub := newTestReconciler(t, interceptor.Funcs{}, c.objects...)
			settle(t, r)
			cluster := clusterWith("", 0)
			if err := hub.Get(t.Context(), key, cluster); err != nil {
				t.Fatal(err)
			}
			if got := contract.Endpoint(cluster).Host; got != "" {
				t.Errorf("the Cluster's endpoint is %q, want none", got)
			}
		})
	}
}

func TestDeletedClusterReleasesItsNetwork(t *testing.T) {
	deleted := func(o *unstructured.Unstructured) {
		o.SetFinalizers([]string{"example.com/provider"})
		o.SetDeletionTimestamp(new(metav1.Now()))
	}
	unchanged := func(*unstructured.Unstructured) {}
	inAWS := func(l *clusterv1.LoadBalancer) {
		l.Spec.ClassName = ""
		l.Spec.InfrastructureRef = &clusterv1.ObjectReference{APIGroup: infrastructure, Kind: "AWSNetworkLoadBalancer", Name: l.Name}
	}
	toTargetGroups := func(l *clusterv1.LoadBalancer) {
		l.Spec.TargetKind = &clusterv1.KindReference{APIGroup: "fairlead.dev", Kind: "TargetGroup"}
	}
	ofOtherCluster := func(l *clusterv1.LoadBalancer) { l.Spec.ClusterName = "other" }

	for name, c := range map[string]struct {
		cluster, infra func(*unstructured.Unstructured)
		loadBalancer   *clusterv1.LoadBalancer
		wantDeleted    bool
	}{
		"serves only the Cluster": {unchanged, deleted, newLoadBalancer(lbName, inAWS), true},
		"Machines remain":         {unchanged, unchanged, newLoadBalancer(lbName, inAWS), false},
		"clusterctl move":         {withAnnotation(clusterv1.MoveAnnotation, ""), deleted, newLoadBalancer(lbName, inAWS), false},
		"served by proxies":       {unchanged, deleted, newLoadBalancer(lbName), false},
		"has other targets":       {unchanged, deleted, newLoadBalancer(lbName, inAWS, toTargetGroups), false},
		"serves another Cluster":  {unchanged, deleted, newLoadBalancer(lbName, inAWS, ofOtherCluster), false},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := clusterWith("api.example.com", 6443, withLBName, refersTo("infrastructureRef", infrastructure, "AWSCluster"), deleted, c.cluster)
			awsCluster := providerObject(infrastructure, "v1beta1", "AWSCluster", "", c.infra)
			r, hub := newTestReconciler(t, interceptor.Funcs{}, cluster, awsCluster, c.loadBalancer)
			settle(t, r)

			err := hub.Get(t.Context(), client.ObjectKeyFromObject(c.loadBalancer), &clusterv1.LoadBalancer{})
			if gone := apierrors.IsNotFound(err); gone != c.wantDeleted {
				t.Errorf("the LoadBalancer is deleted: %t, want %t", gone, c.wantDeleted)
			}
		})
	}
}

// Without spec.clusterName, only the Cluster's annotation links it to a LoadBalancer.
func TestDeletedClusterKeepsLoadBalancerThatOthersUse(t *testing.T) {
	deleted := func(o *unstructured.Unstructured) {
		o.SetFinalizers([]string{"example.com/provider"})
		o.SetDeletionTimestamp(new(metav1.Now()))
	}
	selectsMachines := func(l *clusterv1.LoadBalancer) {
		l.Spec.ClassName, l.Spec.ClusterName = "", ""
		l.Spec.InfrastructureRef = &clusterv1.ObjectReference{APIGroup: infrastructure, Kind: "AWSNetworkLoadBalancer", Name: l.Name}
		l.Spec.TargetKind = &clusterv1.KindReference{APIGroup: clusterv1.GroupVersion.Group, Kind: "Machine"}
		l.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{"pool": "api"}}
	}
	otherCluster := clusterWith("", 0, withLBName)
	otherCluster.SetName("other")
	otherMachine := clusterWith("", 0)
	otherMachine.SetKind("Machine")
	otherMachine.SetLabels(map[string]string{"pool": "api"})

	for name, c := range map[string]struct {
		objects     []client.Object
		wantDeleted bool
	}{
		"unused":                   {[]client.Object{newLoadBalancer(lbName, selectsMachines)}, true},
		"serves a workload":        {[]client.Object{newLoadBalancer(lbName, selectsMachines, role(clusterv1.RoleWorkload))}, false},
		"selects another Machine":  {[]client.Object{newLoadBalancer(lbName, selectsMachines), otherMachine}, false},
		"named by another Cluster": {[]client.Object{newLoadBalancer(lbName, selectsMachines), otherCluster}, false},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := clusterWith("api.example.com", 6443, withLBName, refersTo("infrastructureRef", infrastructure, "AWSCluster"), deleted)
			awsCluster := providerObject(infrastructure, "v1beta1", "AWSCluster", "", deleted)
			r, hub := newTestReconciler(t, interceptor.Funcs{}, append(c.objects, cluster, awsCluster)...)
			settle(t, r)

			err := hub.Get(t.Context(), client.ObjectKey{Namespace: key.Namespace, Name: lbName}, &clusterv1.LoadBalancer{})
			if gone := apierrors.IsNotFound(err); gone != c.wantDeleted {
				t.Errorf("the LoadBalancer is deleted: %t, want %t", gone, c.wantDeleted)
			}
		})
	}
}

func TestOldClusterPollsLessOftenForMissingObject(t *testing.T) {
	for age, want := range map[time.Duration]time.Duration{time.Second: referencePollInterval, time.Hour: namePollInterval} {
		cluster := clusterWith("", 0, withLBName, refersTo("infrastructureRef", infrastructure, "VSphereCluster"))
		cluster.SetCreationTimestamp(metav1.NewTime(time.Now().Add(-age)))
		r, _ := newTestReconciler(t, interceptor.Funcs{}, cluster)
		if got := settle(t, r).RequeueAfter; got != want {
			t.Errorf("at the age of %s, RequeueAfter = %s, want %s", age, got, want)
		}
	}
}

func withAPIServerPort(c *unstructured.Unstructured) {
	c.Object["spec"].(map[string]any)["clusterNetwork"] = map[string]any{"apiServerPort": int64(443)}
}

// kubeadmWithEndpoint returns a KubeadmControlPlane whose Machines use the given endpoint.
func kubeadmWithEndpoint(endpoint string) *unstructured.Unstructured {
	o := controlPlaneOf("KubeadmControlPlane")
	o.Object["spec"] = map[string]any{"kubeadmConfigSpec": map[string]any{
		"clusterConfiguration": map[string]any{"controlPlaneEndpoint": endpoint},
	}}
	return o
}

func vSphereClusterAt(host string, port int64) *unstructured.Unstructured {
	o := providerObject(infrastructure, "v1beta1", "VSphereCluster", "")
	o.Object["spec"] = map[string]any{"controlPlaneEndpoint": map[string]any{"host": host, "port": port}}
	return o
}

func TestLoadBalancerFollowsTheManifests(t *testing.T) {
	class := withAnnotation(clusterv1.ClassAnnotation, "edge")
	kubeadm := refersTo("controlPlaneRef", controlPlane, "KubeadmControlPlane")
	onVSphere := refersTo("infrastructureRef", infrastructure, "VSphereCluster")
	withoutPorts := func(l *clusterv1.LoadBalancer) { l.Spec.Ports, l.Spec.Role = nil, clusterv1.RoleControlPlane }

	for name, c := range map[string]struct {
		objects []client.Object
		want    string // The ports and requested addresses.
	}{
		"kubeadm's endpoint": {
			[]client.Object{clusterWith("", 0, class, kubeadm), kubeadmWithEndpoint("192.0.2.9:443")}, "[443→6443] [192.0.2.9]",
		},
		"only a host on the InfraCluster": {
			[]client.Object{clusterWith("", 0, class, onVSphere), vSphereClusterAt("192.0.2.9", 0)}, "[6443→6443] [192.0.2.9]",
		},
		"only a port on the InfraCluster": {
			[]client.Object{clusterWith("", 0, class, onVSphere), vSphereClusterAt("", 443)}, "[443→6443] []",
		},
		"a user's LoadBalancer without ports": {
			[]client.Object{clusterWith("", 0, withLBName, withAPIServerPort, kubeadm), kubeadmBinding(7443, 7443), newLoadBalancer(lbName, withoutPorts)},
			"[443→7443] []",
		},
		"the default ports fit": {[]client.Object{clusterWith("", 0, withLBName), newLoadBalancer(lbName, withoutPorts)}, "[] []"},
	} {
		t.Run(name, func(t *testing.T) {
			r, hub := newTestReconciler(t, interceptor.Funcs{}, c.objects...)
			settle(t, r)
			list := &clusterv1.LoadBalancerList{}
			if err := hub.List(t.Context(), list); err != nil || len(list.Items) != 1 {
				t.Fatalf("got %d LoadBalancers and error %v, want one", len(list.Items), err)
			}

			var ports []string
			for _, p := range list.Items[0].Spec.Ports {
				ports = append(ports, fmt.Sprintf("%d→%d", p.Port, p.TargetPort))
			}
			if got := fmt.Sprint(ports, list.Items[0].Spec.Addresses); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func TestClustersThatNameOneLoadBalancerDoNotFightOverItsStatus(t *testing.T) {
	paused := clusterWith("", 0, withLBName, withAnnotation(clusterv1.PausedAnnotation, ""))
	paused.SetName("paused")
	shared := newLoadBalancer(lbName, programmed, func(l *clusterv1.LoadBalancer) { l.Spec.ClusterName = "" })
	r, hub := newTestReconciler(t, interceptor.Funcs{}, clusterWith("", 0, withLBName), paused, shared)

	reconcileBoth := func() (resourceVersion string) {
		settle(t, r)
		if _, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: client.ObjectKeyFromObject(paused)}); err != nil {
			t.Fatal(err)
		}
		if err := hub.Get(t.Context(), client.ObjectKeyFromObject(shared), shared); err != nil {
			t.Fatal(err)
		}
		return shared.ResourceVersion
	}
	reconcileBoth()
	if before, after := reconcileBoth(), reconcileBoth(); before != after {
		t.Errorf("the LoadBalancer was written again, from version %s to %s", before, after)
	}
}
