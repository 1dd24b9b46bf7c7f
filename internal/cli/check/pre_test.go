package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/kube/minversion"
	appsv1 "k8s.io/api/apps/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/yaml"
)

// candidate describes a cluster with one node. The zero value passes all checks.
type candidate struct {
	version, os, kernel, k3sArgs string
	isOpenShift, isReadOnly      bool
	objects                      []client.Object
	gateway                      gatewayapi.Installation
	listError                    error
}

func (c candidate) preflight() *preflight {
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{
		Name:        "node-1",
		Labels:      map[string]string{corev1.LabelOSStable: cmp.Or(c.os, "linux")},
		Annotations: map[string]string{"k3s.io/node-args": c.k3sArgs},
	}}
	node.Status.NodeInfo.KernelVersion = cmp.Or(c.kernel, "5.14.0-427.el9.x86_64")
	node.Status.Addresses = []corev1.NodeAddress{{Address: "node-1"}, {Address: "fd00::1"}}

	security := schema.GroupVersion{Group: "security.openshift.io", Version: "v1"}
	mapper := meta.NewDefaultRESTMapper([]schema.GroupVersion{security})
	if c.isOpenShift {
		mapper.Add(security.WithKind("SecurityContextConstraints"), meta.RESTScopeRoot)
	}

	store := fake.NewClientBuilder().WithRESTMapper(mapper).WithObjects(node).WithObjects(c.objects...).Build()
	api := interceptor.NewClient(store, interceptor.Funcs{
		Create: func(_ context.Context, _ client.WithWatch, o client.Object, _ ...client.CreateOption) error {
			o.(*authorizationv1.SelfSubjectAccessReview).Status.Allowed = !c.isReadOnly
			return nil
		},
		List: func(ctx context.Context, _ client.WithWatch, list client.ObjectList, _ ...client.ListOption) error {
			if c.listError != nil {
				return c.listError
			}
			return store.List(ctx, list)
		},
	})
	return &preflight{
		Client:            api,
		version:           cmp.Or(c.version, "v1.32.0-eks-1"),
		inspectGatewayAPI: func(context.Context) (gatewayapi.Installation, error) { return c.gateway, nil },
	}
}

func cilium(tag, nodePorts string) []client.Object {
	agent := &appsv1.DaemonSet{ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "cilium"}}
	agent.Spec.Template.Spec.Containers = []corev1.Container{{Image: "registry.example:5000/cilium:" + tag + "@sha256:00"}}
	return []client.Object{agent, &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "cilium-config"},
		Data:       map[string]string{"kube-proxy-replacement": "true", "enable-bpf-masquerade": "true", "node-port-range": nodePorts},
	}}
}

// examplePolicies returns the NetworkPolicies of some examples, in Fairlead's namespace.
func examplePolicies(t *testing.T, files ...string) (policies []client.Object) {
	t.Helper()
	for _, file := range files {
		text, err := os.ReadFile("../../../examples/network-policy/" + file)
		if err != nil {
			t.Fatal(err)
		}
		for document := range strings.SplitSeq(string(text), "\n---\n") {
			policy := &networkingv1.NetworkPolicy{}
			if err := yaml.Unmarshal([]byte(document), policy); err != nil {
				t.Fatal(err)
			}
			policy.Namespace = "fairlead-system"
			policies = append(policies, policy)
		}
	}
	return policies
}

func TestPreSaysWhatClusterCanBe(t *testing.T) {
	ipvs := &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "kube-proxy"},
		Data:       map[string]string{"config.conf": "{mode: ipvs, ipvs: {strictARP: false}}"},
	}
	deny := &networkingv1.NetworkPolicy{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "deny"},
		Spec:       networkingv1.NetworkPolicySpec{PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeIngress}},
	}
	forbidden := apierrors.NewForbidden(schema.GroupResource{}, "", errors.New("denied"))

	const both, tenantOnly, neither = "[hub tenant]", "[tenant]", "[]"
	for _, c := range []struct {
		cluster       candidate
		readyAs, text string
	}{
		{candidate{}, both, "Checks passed.\nThis cluster can be a hub or a tenant."},
		{candidate{}, both, "use IPv6 addresses"},
		{candidate{version: "v1.30.2+k3s1"}, tenantOnly, "hub needs Kubernetes 1.32"},
		{candidate{version: "v1.29.4"}, neither, "tenant needs Kubernetes 1.30"},
		{candidate{os: "windows"}, neither, "no node runs Linux"},
		{candidate{kernel: "5.4.0-200-generic"}, tenantOnly, "proxy.enabled=false"},
		{candidate{k3sArgs: `["server"]`}, both, "--disable=servicelb"},
		{candidate{isOpenShift: true}, both, "examples/openshift/values.yaml"},
		{candidate{isReadOnly: true}, neither, "you cannot create namespaces"},
		{candidate{objects: []client.Object{ipvs}}, both, "Set ipvs.strictARP"},
		{candidate{objects: []client.Object{deny}}, both, "by default: shop"},
		{candidate{objects: examplePolicies(t, "default-deny.yaml")}, both, "by default: fairlead-system"},
		{candidate{objects: examplePolicies(t, "default-deny.yaml", "fairlead.yaml")}, both, "only fairlead-system denies"},
		{candidate{objects: cilium("v1.18.2", "")}, both, "the proxies adapt"},
		{candidate{objects: cilium("v1.17.9", "")}, both, "bpf.hostLegacyRouting=true"},
		{candidate{objects: cilium("v1.20.6", "20000,32767")}, both, "--node-ports=20000-32767"},
		{candidate{gateway: gatewayapi.Installation{Problems: []string{"too old"}}}, both, "Gateway API: too old"},
		{candidate{listError: forbidden}, both, "5 checks skipped"},
		{candidate{listError: context.DeadlineExceeded}, neither, "The result is incomplete."},
	} {
		t.Run(c.text, func(t *testing.T) {
			r, err := c.cluster.preflight().run(t.Context(), minversion.Hub)
			if (err != nil) != errors.Is(c.cluster.listError, context.DeadlineExceeded) {
				t.Errorf("got error %v", err)
			}

			var text strings.Builder
			if err := r.WriteText(&text); err != nil {
				t.Fatal(err)
			}
			if fmt.Sprint(r.ReadyAs) != c.readyAs || r.OK != (c.readyAs == both) || !strings.Contains(text.String(), c.text) {
				t.Errorf("got roles %v and OK %t, want %s:\n%s", r.ReadyAs, r.OK, c.readyAs, &text)
			}
		})
	}
}

func TestPreForTenantIgnoresNeedsOfHub(t *testing.T) {
	r, err := candidate{version: "v1.30.0", kernel: "4.18.0"}.preflight().run(t.Context(), minversion.Tenant)
	if err != nil || !r.OK || fmt.Sprint(r.ReadyAs) != "[tenant]" {
		t.Errorf("got %+v, %v; want a tenant", r, err)
	}
}
