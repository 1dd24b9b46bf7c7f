package manager_test

import (
	"errors"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// newClusterWithLoadBalancer returns a Cluster and its control plane LoadBalancer. If address is
// not empty, the LoadBalancer requests it.
func (m *managementFixture) newClusterWithLoadBalancer(name, address string) (*unstructured.Unstructured, *clusterv1.LoadBalancer) {
	l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: m.name, Name: name}, Spec: clusterv1.LoadBalancerSpec{
		Role: clusterv1.RoleControlPlane, ClassName: m.remote.name, ClusterName: name, Ports: []clusterv1.Port{{Port: 6443, TargetPort: 6443, Protocol: clusterv1.ProtocolTCP}},
	}}
	if address != "" {
		l.Spec.Addresses = []string{address}
	}
	return m.newCluster(name, nil), l
}

// waitForProgrammed waits until l is programmed on address. An empty address matches any.
func (m *managementFixture) waitForProgrammed(l *clusterv1.LoadBalancer, address string) {
	m.t.Helper()
	m.eventually("LoadBalancer "+l.Name+" to be served", func(ctx ctx) error {
		if err := m.API.Get(ctx, client.ObjectKeyFromObject(l), l); err != nil {
			return err
		}
		if at := addressOf(l); at == "" || address != "" && at != address {
			return fmt.Errorf("got address %q", at)
		}
		return checkCondition(l.Status.Conditions, "Programmed=True")
	})
}

func (m *managementFixture) deleteCluster(c *unstructured.Unstructured, l *clusterv1.LoadBalancer) {
	m.t.Helper()
	m.Delete(m.t, c)
	m.Delete(m.t, l)
	m.eventually("LoadBalancer "+l.Name+" to be gone", func(ctx ctx) error {
		return checkNotFound(m.API.Get(ctx, client.ObjectKeyFromObject(l), l))
	})
}

// testAddressChangeBeforePublish changes a LoadBalancer's address while an admission policy blocks
// updates to the Cluster. The Cluster must get the new address, not the old one from the generated
// ClusterEndpoint.
func (m *managementFixture) testAddressChangeBeforePublish() {
	m.t.Helper()
	// Publishing changes the LoadBalancer, also during the waits that do not sync the proxy.
	stopProxy := m.proxy.repeat(fastInterval, m.proxy.apply)
	defer stopProxy()

	var free []string
	for _, a := range []string{"192.0.2.4", "192.0.2.5", "192.0.2.6"} {
		if a != addressOf(m.lb) {
			free = append(free, a)
		}
	}
	c, l := m.newClusterWithLoadBalancer("unwritten", free[0])
	m.Create(m.t, c)
	policy := newUnstructured("admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicy", "", "no-endpoint", map[string]any{"spec": map[string]any{
		"matchConstraints": map[string]any{"resourceRules": []any{map[string]any{
			"apiGroups": []any{"cluster.x-k8s.io"}, "apiVersions": []any{"*"}, "resources": []any{"clusters"}, "operations": []any{"UPDATE"},
		}}},
		"validations": []any{map[string]any{"expression": "object.metadata.name != 'unwritten' || !has(object.spec.controlPlaneEndpoint)"}},
	}})
	m.Create(m.t, policy, newUnstructured("admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicyBinding", "", "no-endpoint", map[string]any{"spec": map[string]any{
		"policyName": "no-endpoint", "validationActions": []any{"Deny"},
	}}))
	poll.Eventually(m.t, waitTimeout, "the admission policy to take effect", func(ctx ctx) error {
		p := client.RawPatch(types.MergePatchType, []byte(`{"spec":{"controlPlaneEndpoint":{"host":"192.0.2.1","port":6443}}}`))
		if err := m.API.Patch(ctx, c.DeepCopy(), p, client.DryRunAll); !apierrors.IsInvalid(err) {
			return fmt.Errorf("got error %v, want Invalid", err)
		}
		return nil
	})
	m.Create(m.t, l)
	e := m.newEndpoint(c.GetName(), "", "", 0)
	m.eventually("a ClusterEndpoint to be generated", func(ctx ctx) error {
		if err := m.API.Get(ctx, client.ObjectKeyFromObject(e), e); err != nil || e.Spec.Host != free[0] {
			return errors.Join(err, fmt.Errorf("%+v", e.Spec))
		}
		return nil
	})
	m.update(l, func(o client.Object) { o.(*clusterv1.LoadBalancer).Spec.Addresses = []string{free[1]} })
	m.waitForProgrammed(l, free[1])
	m.waitForEndpoint(c, ":0")
	m.Delete(m.t, policy)
	m.waitForEndpoint(c, free[1]+":6443")
	m.waitForSurfaced(e, "True/Surfaced")
	if e.Spec.Host != free[1] {
		m.t.Errorf("%+v", e.Spec)
	}
	m.deleteCluster(c, l)
}

// testDuplicateAddressBeforePublish lets another host answer for the first address of a new LoadBalancer.
func (m *managementFixture) testDuplicateAddressBeforePublish() {
	m.t.Helper()
	c, l := m.newClusterWithLoadBalancer("duplicate", "")
	m.Create(m.t, l)
	m.waitForProgrammed(l, "")
	taken := addressOf(l)

	m.proxy.announcement = &v1alpha1.ProxyAnnouncement{ForeignAddresses: []string{taken}}
	m.proxy.catchUp()
	m.eventually("the LoadBalancer to get another address", func(ctx ctx) error {
		if err := m.API.Get(ctx, client.ObjectKeyFromObject(l), l); err != nil || addressOf(l) == taken {
			return errors.Join(err, fmt.Errorf("it has %s", addressOf(l)))
		}
		return nil
	})
	m.proxy.announcement = nil

	stopProxy := m.proxy.repeat(fastInterval, m.proxy.apply)
	defer stopProxy()
	m.waitForProgrammed(l, "")
	m.Create(m.t, c)
	m.waitForEndpoint(c, addressOf(l)+":6443")
	m.deleteCluster(c, l)
}

// createPausedCluster creates a Cluster with a working LoadBalancer. The Cluster is paused, so its
// control plane endpoint stays unset.
func (m *managementFixture) createPausedCluster() (*unstructured.Unstructured, *clusterv1.LoadBalancer) {
	m.t.Helper()
	c, l := m.newClusterWithLoadBalancer("served", "")
	c.SetAnnotations(map[string]string{clusterv1.PausedAnnotation: ""})
	m.Create(m.t, c, l)
	m.waitForProgrammed(l, "")
	m.waitForPublishPending(l, "paused")
	return c, l
}

func (m *managementFixture) waitForPublishPending(l *clusterv1.LoadBalancer, why string) {
	m.t.Helper()
	kubetest.Wait(m.t, m.API, l, "endpoint pending with message: "+why, func(l *clusterv1.LoadBalancer) error {
		c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished)
		if c == nil || c.Reason != clusterv1.ReasonPending || !strings.Contains(c.Message, why) {
			return fmt.Errorf("unexpected condition: %+v", c)
		}
		return nil
	})
}

// checkUnpublishedDuringOutage unpauses the Cluster while the hub is down. The agent must not set
// the Cluster's endpoint, because it cannot check that the LoadBalancer's address is still current.
func (m *managementFixture) checkUnpublishedDuringOutage(c *unstructured.Unstructured, l *clusterv1.LoadBalancer) {
	m.t.Helper()
	m.update(c, func(o client.Object) { o.SetAnnotations(nil) })
	m.waitForPublishPending(l, "the hub is unreachable")
	if err := checkCondition(l.Status.Conditions, "Programmed=True"); err != nil || addressOf(l) == "" {
		m.t.Errorf("LoadBalancer lost its last known status: %v", err)
	}
	m.waitForEndpoint(c, ":0")
	e := m.newEndpoint(c.GetName(), "", "", 0)
	if err := checkNotFound(m.API.Get(m.t.Context(), client.ObjectKeyFromObject(e), e)); err != nil {
		m.t.Errorf("ClusterEndpoint %s: %v", e.Name, err)
	}
}

func (m *managementFixture) checkPublishedAfterOutage(c *unstructured.Unstructured, l *clusterv1.LoadBalancer) {
	m.t.Helper()
	m.eventually("LoadBalancer "+l.Name+" to be published", func(ctx ctx) error {
		if err := m.API.Get(ctx, client.ObjectKeyFromObject(l), l); err != nil {
			return err
		}
		return checkCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished+"=True/Published")
	})
	m.waitForEndpoint(c, addressOf(l)+":6443")
	m.deleteCluster(c, l)
}

// startAgentWithoutEndpointRBAC starts an agent without permission to manage endpoints, waits for
// the LoadBalancer to report that, and then restores the permission.
func (m *managementFixture) startAgentWithoutEndpointRBAC() (stop func()) {
	m.t.Helper()
	binding := newUnstructured("rbac.authorization.k8s.io/v1", "ClusterRoleBinding", "", "fairlead-management-endpoints", map[string]any{})
	m.Delete(m.t, binding)
	stop = m.startAgent()
	kubetest.Wait(m.t, m.API, m.lb, "EndpointPublished to report Forbidden", func(l *clusterv1.LoadBalancer) error {
		c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished)
		if c == nil || c.Status != metav1.ConditionUnknown || c.Reason != clusterv1.ReasonForbidden || !strings.Contains(c.Message, "config/rbac/management from the unpacked Helm chart") {
			return fmt.Errorf("unexpected condition: %+v", c)
		}
		return nil
	})
	m.Install(m.t, rbac.InstallManagement)
	return stop
}
