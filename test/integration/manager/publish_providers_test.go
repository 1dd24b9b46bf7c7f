package manager_test

import (
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// createReferenced installs a provider's CRD, creates o, and sets a reference to o in the spec of a
// Cluster that is yet to be created.
func (f *targetFixture) createReferenced(cluster *unstructured.Unstructured, field string, o *unstructured.Unstructured) {
	f.t.Helper()
	kind := o.GroupVersionKind()
	f.Create(f.t, schemalessCRD(kind.Group, kind.Version, kind.Kind))
	poll.Eventually(f.t, waitTimeout, kind.Kind+" to be created", func(ctx ctx) error { return f.API.Create(ctx, o) })

	ref := map[string]any{"apiGroup": kind.Group, "kind": kind.Kind, "name": o.GetName()}
	kubetest.Must(f.t, unstructured.SetNestedMap(cluster.Object, ref, "spec", field))
}

// waitForPublished waits until a LoadBalancer's EndpointPublished condition matches want
// ("Status/Reason"), and returns the LoadBalancer.
func (f *targetFixture) waitForPublished(name, want string) *clusterv1.LoadBalancer {
	f.t.Helper()
	l := &clusterv1.LoadBalancer{}
	f.eventually(name+" to have EndpointPublished="+want, func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKey{Namespace: f.name, Name: name}, l); err != nil {
			return err
		}
		return checkCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished+"="+want)
	})
	return l
}

// testClassOnControlPlane checks that an RKE2ControlPlane can request a LoadBalancer, as it would in a
// ClusterClass, and that the LoadBalancer has the port through which nodes join.
func (f *targetFixture) testClassOnControlPlane() {
	f.t.Helper()
	c := f.newCluster("rke2", nil)
	plane := newUnstructured("controlplane.cluster.x-k8s.io/v1beta2", "RKE2ControlPlane", f.name, "rke2", map[string]any{"spec": map[string]any{}})
	plane.SetAnnotations(map[string]string{clusterv1.ClassAnnotation: f.name})
	f.createReferenced(c, "controlPlaneRef", plane)
	f.Create(f.t, c)

	l := f.waitForPublished("rke2-api", "True/Published")
	f.waitForEndpoint(c, addressOf(l)+":6443")
	var ports []int32
	for _, port := range l.Spec.Ports {
		ports = append(ports, port.Port)
	}
	if got := fmt.Sprint(ports); got != "[6443 9345]" {
		f.t.Errorf("got ports %s, want [6443 9345]", got)
	}
}

// testProviderEndpointWins checks that a LoadBalancer reports a failure if Cluster API gave the Cluster
// the endpoint of the provider's own load balancer.
func (f *targetFixture) testProviderEndpointWins() {
	f.t.Helper()
	theirs := map[string]any{"host": "10.96.0.50", "port": int64(6443)}
	c := f.newCluster("kubevirt", theirs)
	c.SetAnnotations(map[string]string{clusterv1.ClassAnnotation: f.name})
	infra := newUnstructured("infrastructure.cluster.x-k8s.io/v1alpha1", "KubevirtCluster", f.name, "kubevirt", map[string]any{
		"spec": map[string]any{"controlPlaneEndpoint": theirs},
	})
	f.createReferenced(c, "infrastructureRef", infra)
	f.Create(f.t, c)

	f.waitForPublished("kubevirt-api", "False/LoadBalancerBypassed")
}
