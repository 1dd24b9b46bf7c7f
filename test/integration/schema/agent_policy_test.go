package schema_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/kube/credential"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/test/framework/kubetest"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func (d dryRun) patchStatus(o client.Object, patch, denial string) {
	d.t.Helper()
	d.expect("status patch "+patch, o, denial, func(ctx context.Context, o client.Object) error {
		return d.c.Status().Patch(ctx, o, client.RawPatch(types.MergePatchType, []byte(patch)), client.DryRunAll)
	})
}

func (d dryRun) apply(o *unstructured.Unstructured, denial string) {
	d.t.Helper()
	d.expect("apply", o, denial, func(ctx context.Context, _ client.Object) error {
		return d.c.Apply(ctx, client.ApplyConfigurationFromUnstructured(o.DeepCopy()), client.FieldOwner("test"), client.DryRunAll)
	})
}

// testAgentConfinement checks what an agent cannot do in its own cluster. The agent's tests run with the
// same policies, and so check that none of its own writes is denied.
func testAgentConfinement(t *testing.T, h *hub) {
	h.Install(t, rbac.InstallHub)
	testAgentInTenant(t, h)
	t.Run("tokens in the hub", func(t *testing.T) { testAgentHubTokens(t, h) })
}

// testAgentInTenant needs none of the hub's objects.
func testAgentInTenant(t *testing.T, h *hub) {
	h.Install(t, rbac.InstallTenant, rbac.InstallIngress)
	agent := kubetest.Client(t, h.ConfigFor(t, v1alpha1.SystemNamespace, v1alpha1.AgentServiceAccount))

	for name, run := range map[string]func(*testing.T, *hub, dryRun){
		"identities":      testAgentIdentities,
		"foreign objects": testAgentForeignObjects,
		"classes":         testAgentClasses,
		"ClusterIPs":      testAgentClusterIPs,
		"companions":      testAgentCompanions,
		"probe":           testAgentProbe,
		"EndpointSlices":  testAgentSlices,
	} {
		t.Run(name, func(t *testing.T) { run(t, h, dryRun{t, agent}) })
	}
}

func serviceWithSpec(t *testing.T, namespace, name, spec string) *unstructured.Unstructured {
	return kubetest.Parse(t, fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {namespace: %s, name: %s},
		spec: {ports: [{port: 80}], %s}}`, namespace, name, spec))
}

func addressPatch(address string) string {
	return fmt.Sprintf(`{"status":{"loadBalancer":{"ingress":[{"ip":%q,"ipMode":"VIP"}]}}}`, address)
}

func testAgentIdentities(t *testing.T, h *hub, agent dryRun) {
	secret := kubetest.Parse(t, `{apiVersion: v1, kind: Secret, metadata: {namespace: fairlead-system}}`)
	secret.SetName(credential.SecretName)
	kubetest.Must(t, client.IgnoreNotFound(h.API.Delete(t.Context(), secret.DeepCopy())))
	agent.apply(secret, "")

	managerToken := secret.DeepCopy()
	managerToken.Object["type"] = string(corev1.SecretTypeServiceAccountToken)
	managerToken.SetAnnotations(map[string]string{corev1.ServiceAccountNameKey: "fairlead-manager"})
	agent.apply(managerToken, "the agent can") // Both policies deny it.

	typed := secret.DeepCopy()
	typed.Object["type"] = "example.com/token"
	agent.apply(typed, "type Opaque")

	// Helm would take this Secret for a release, and apply its manifests in a rollback.
	secret.SetLabels(map[string]string{"owner": "helm"})
	agent.apply(secret, "labels")

	agent.create(leaseOf(v1alpha1.ManagerLease), "its own Lease")
	agent.create(leaseOf("px-forged"), "its own Lease")
	agent.create(leaseOf(v1alpha1.AgentLease), "")
}

func testAgentHubTokens(t *testing.T, h *hub) {
	agent := dryRun{t, kubetest.Client(t, h.ConfigFor(t, v1alpha1.SystemNamespace, v1alpha1.AgentServiceAccount))}

	// The hub's chart binds this role to its agent.
	account := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: h.namespace(t), Name: v1alpha1.AgentServiceAccount}}
	h.Create(t, account, kubetest.Parse(t, `{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding,
		metadata: {namespace: `+account.Namespace+`, name: local},
		roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: fairlead-agent},
		subjects: [{kind: ServiceAccount, namespace: fairlead-system, name: fairlead-agent}]}`))
	agent.requestToken(account, validFor(time.Hour), "token of its Pod")
}

func testAgentForeignObjects(t *testing.T, h *hub, agent dryRun) {
	namespace := h.namespace(t)
	service := serviceWithSpec(t, namespace, "web", "type: LoadBalancer, allocateLoadBalancerNodePorts: false")
	ingress := kubetest.Parse(t, `{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {namespace: `+namespace+`, name: web},
		spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}}`)

	const missingOwner = `{"apiVersion":"v1","kind":"Pod","name":"none","uid":"0"}`
	for _, o := range []client.Object{service, ingress} {
		o.SetAnnotations(map[string]string{"a": "b"})
		h.Create(t, o)
		for metadata, denial := range map[string]string{
			`{"labels":{"` + v1alpha1.LabelCompanionOf + `":"web"}}`: "labels",
			`{"annotations":{"a":"c"}}`:                              "own annotations",
			`{"annotations":null}`:                                   "own annotations",
			`{"finalizers":["example.com/keep"]}`:                    "own finalizers",
			`{"ownerReferences":[` + missingOwner + `]}`:             "owner references",
		} {
			agent.patch(o, `{"metadata":`+metadata+`}`, denial)
			agent.patchStatus(o, `{"metadata":`+metadata+`}`, denial)
		}
	}

	const externalIPs, selector = `{"spec":{"externalIPs":["192.0.2.1"]}}`, `{"spec":{"selector":{"app":"agent"}}}`
	agent.patch(ingress, `{"spec":{"ingressClassName":"other"}}`, "the spec")
	agent.patch(service, selector, "the spec")
	agent.patch(service, externalIPs, "the agent cannot")
	agent.delete(service, "companion Services")

	agent.patch(ingress, `{"metadata":{"finalizers":["fairlead.dev/ingress"]}}`, "")
	agent.patch(service, fmt.Sprintf(`{"metadata":{"finalizers":[%q,%q]}}`, serviceclaim.Finalizer, serviceclaim.OwnFinalizer), "")
	agent.patchStatus(service, addressPatch("192.0.2.1"), "")
	for _, name := range []string{
		v1alpha1.AnnotationLoadBalancer, v1alpha1.AnnotationAdoptedAddresses,
		v1alpha1.AnnotationPublishedAddresses, v1alpha1.AnnotationDirectAddresses,
	} {
		agent.patch(service, fmt.Sprintf(`{"metadata":{"annotations":{%q:"x"}}}`, name), "")
	}

	exempt := client.RawPatch(types.MergePatchType, []byte(`{"metadata":{"labels":{"fairlead.dev/agent-field-policy":"disabled"}}}`))
	kubetest.Must(t, h.API.Patch(t.Context(), kubetest.Namespace(namespace), exempt))
	agent.patch(service, selector, "")
	agent.patch(service, externalIPs, "spec.externalIPs")
}

func testAgentClasses(t *testing.T, h *hub, agent dryRun) {
	const spec = "type: LoadBalancer, allocateLoadBalancerNodePorts: false, loadBalancerClass: "
	published := client.RawPatch(types.MergePatchType, []byte(addressPatch("192.0.2.1")))
	namespace := h.namespace(t)

	for name, c := range map[string]struct{ class, denial string }{
		"own":     {"fairlead.dev/public", ""},
		"other":   {"example.com/public", "another loadBalancerClass"},
		"similar": {"fairlead.dev.example.com/public", "another loadBalancerClass"},
	} {
		service := serviceWithSpec(t, namespace, name, spec+c.class)
		h.Create(t, service)
		agent.patchStatus(service, addressPatch("192.0.2.1"), c.denial)

		kubetest.Must(t, h.API.Status().Patch(t.Context(), service, published))
		agent.patchStatus(service, addressPatch("192.0.2.2"), c.denial)
		agent.patchStatus(service, fmt.Sprintf(`{"metadata":{"annotations":{%q:"x"}}}`, v1alpha1.AnnotationPublishedAddresses), "")
		agent.patchStatus(service, `{"status":{"loadBalancer":{"ingress":null}}}`, "")
	}
}

func testAgentClusterIPs(t *testing.T, h *hub, agent dryRun) {
	namespace := h.namespace(t)
	deleted := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "database"},
		Spec:       corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 80}}},
	}
	kubetest.Must(t, h.API.Create(t.Context(), deleted))
	spec := fmt.Sprintf("type: NodePort, clusterIP: %q", deleted.Spec.ClusterIP)
	kubetest.Must(t, h.API.Delete(t.Context(), deleted))

	companion := serviceWithSpec(t, namespace, hubname.Hashed("web-ingress"), spec)
	companion.SetLabels(map[string]string{v1alpha1.LabelCompanionOf: "web"})
	agent.create(companion, "choose a ClusterIP")
	agent.apply(companion, "choose a ClusterIP")

	// One empty entry asks the API server to reset the managed fields.
	companion.SetManagedFields([]metav1.ManagedFieldsEntry{{}})
	agent.create(companion, "choose a ClusterIP")
}

// createWithForeignMetadata creates o with a label and an annotation that instruct other controllers. It
// checks that the agent can neither set nor change them.
func createWithForeignMetadata(t *testing.T, h *hub, agent dryRun, o client.Object) {
	t.Helper()
	const label, annotation = "multicluster.kubernetes.io/service-name", "external-dns.alpha.kubernetes.io/hostname"

	o.SetAnnotations(map[string]string{annotation: "login.example.com"})
	agent.create(o, "own annotations")
	o.SetLabels(labels.Merge(o.GetLabels(), labels.Set{label: "db"}))
	agent.create(o, "labels")

	h.Create(t, o)
	agent.patch(o, fmt.Sprintf(`{"metadata":{"labels":{%q:"other"}}}`, label), "labels")
	agent.patch(o, fmt.Sprintf(`{"metadata":{"annotations":{%q:"other"}}}`, annotation), "own annotations")
}

func testAgentCompanions(t *testing.T, h *hub, agent dryRun) {
	namespace := h.namespace(t)
	companion := func(name, spec string) client.Object {
		s := serviceWithSpec(t, namespace, name, spec)
		s.SetLabels(map[string]string{v1alpha1.LabelCompanionOf: "web"})
		return s
	}
	for _, prefix := range []string{"web-ingress", "web-gateway", "web-shared", strings.Repeat("a", 51) + "-ingress"} {
		agent.create(companion(hubname.Hashed(prefix), "type: NodePort"), "")
	}

	name := hubname.Hashed("web-ingress")
	agent.create(companion("webhook", "type: NodePort"), "companion Services")
	agent.create(companion(name, "type: LoadBalancer"), "companion Services")
	agent.create(companion(name, "type: ExternalName, externalName: a.example"), "companion Services")
	agent.create(companion(name, "type: NodePort, externalIPs: [192.0.2.1]"), "spec.externalIPs")

	existing := companion(name, "type: NodePort")
	createWithForeignMetadata(t, h, agent, existing)
	agent.patch(existing, `{"metadata":{"annotations":{"users.fairlead.dev/user-a":"shop/web"}}}`, "")
	agent.patchStatus(existing, `{"metadata":{"annotations":{"a":"b"}}}`, "own annotations")
	agent.patch(existing, `{"spec":{"type":"LoadBalancer"}}`, "spec.type")
	agent.patch(existing, `{"spec":{"externalIPs":["192.0.2.1"]}}`, "spec.externalIPs")
	agent.patch(existing, `{"spec":{"selector":{"app":"web"}}}`, "")
	agent.delete(existing, "")
}

func testAgentProbe(t *testing.T, h *hub, agent dryRun) {
	const spec = "type: LoadBalancer, allocateLoadBalancerNodePorts: false"
	agent.create(serviceWithSpec(t, v1alpha1.SystemNamespace, v1alpha1.DirectProbeService, spec), "probe Service")
	probe := serviceWithSpec(t, v1alpha1.SystemNamespace, v1alpha1.DirectProbeService, spec+", loadBalancerClass: probe.fairlead.dev/none")
	agent.create(probe, "")

	createWithForeignMetadata(t, h, agent, probe)
	agent.patchStatus(probe, addressPatch("192.0.2.1"), "probe addresses")
	for _, ipv6 := range []bool{false, true} {
		agent.patchStatus(probe, addressPatch(lb.DirectProbeAddress(ipv6).String()), "")
	}
	agent.delete(probe, "")
}

func testAgentSlices(t *testing.T, h *hub, agent dryRun) {
	const denial = "only the EndpointSlices"
	sliceOf := func(namespace, service string) client.Object {
		return kubetest.Parse(t, fmt.Sprintf(`{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4,
			metadata: {namespace: %s, name: %s-1, labels: {kubernetes.io/service-name: %[2]s}}}`, namespace, service))
	}
	moveTo := func(service string) string {
		return fmt.Sprintf(`{"metadata":{"labels":{"kubernetes.io/service-name":%q}}}`, service)
	}
	namespace := h.namespace(t)

	agent.create(sliceOf(metav1.NamespaceDefault, "kubernetes"), denial)
	agent.create(sliceOf(v1alpha1.SystemNamespace, "fairlead-manager-traffic"), denial)
	agent.create(sliceOf(namespace, "nginx-ingress-controller"), denial)
	agent.create(sliceOf(namespace, v1alpha1.DirectProbeService), denial)
	agent.create(sliceOf(v1alpha1.SystemNamespace, v1alpha1.DirectProbeService), "")

	companion := hubname.Hashed("web-ingress")
	own, foreign := sliceOf(namespace, companion), sliceOf(namespace, "db")
	agent.create(own, "")
	createWithForeignMetadata(t, h, agent, own)
	h.Create(t, foreign)
	agent.patch(own, moveTo("db"), denial)
	agent.patch(foreign, moveTo(companion), denial)
	agent.delete(foreign, denial)
	agent.patch(own, `{"endpoints":[{"addresses":["192.0.2.1"]}]}`, "")
	agent.delete(own, "")
}
