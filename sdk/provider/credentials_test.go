package provider

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/sdk/contract"
	corev1 "k8s.io/api/core/v1"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/yaml"
)

const infraGroup = "infrastructure.cluster.x-k8s.io"

type specObject struct {
	*unstructured.Unstructured
	spec contract.Spec
}

func (k *specObject) Contract() (*contract.Spec, *contract.Status) { return &k.spec, nil }

func newSpecObject(annotations map[string]string) *specObject {
	k := &specObject{Unstructured: &unstructured.Unstructured{}}
	k.SetNamespace("ns")
	k.SetName("lb")
	k.SetAnnotations(annotations)
	return k
}

// newUnstructured returns an object in namespace ns whose name is its lowercase kind.
func newUnstructured(group, version, kind string, spec any) *unstructured.Unstructured {
	u := &unstructured.Unstructured{Object: map[string]any{"spec": spec}}
	u.SetGroupVersionKind(schema.GroupVersionKind{Group: group, Version: version, Kind: kind})
	u.SetNamespace("ns")
	u.SetName(strings.ToLower(kind))
	return u
}

// clusterOf returns a Cluster that refers to the given infrastructure and control plane kinds.
func clusterOf(infra, plane string) *unstructured.Unstructured {
	return newUnstructured(clusterKind.Group, "v1beta2", "Cluster", map[string]any{
		"infrastructureRef": map[string]any{"apiGroup": infraGroup, "kind": infra, "name": strings.ToLower(infra)},
		"controlPlaneRef":   map[string]any{"apiVersion": infraGroup + "/v1", "kind": plane, "name": strings.ToLower(plane)},
	})
}

// newTestReconciler returns a reconciler that inherits credentials from AWSCluster, AzureCluster
// and FooCluster. Reads of the forbidden kind fail.
func newTestReconciler(t *testing.T, forbidden string, present ...client.Object) *reconciler {
	t.Helper()
	scheme := runtime.NewScheme()
	if err := corev1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	kinds := meta.NewDefaultRESTMapper([]schema.GroupVersion{{Group: infraGroup, Version: "v1"}})
	for _, k := range []string{"AWSCluster", "AzureCluster", "FooCluster", "DockerCluster"} {
		kinds.Add(schema.GroupVersionKind{Group: infraGroup, Version: "v1", Kind: k}, meta.RESTScopeNamespace)
	}
	present = append(present, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "key"}, Data: map[string][]byte{"token": []byte("hidden")}})
	live := interceptor.NewClient(fake.NewClientBuilder().WithScheme(scheme).WithObjects(present...).Build(), interceptor.Funcs{
		Get: func(ctx context.Context, c client.WithWatch, key client.ObjectKey, o client.Object, opts ...client.GetOption) error {
			kind := o.GetObjectKind().GroupVersionKind().Kind
			if _, isSecret := o.(*corev1.Secret); isSecret {
				kind = "Secret"
			}
			if kind == forbidden {
				return apierrors.NewForbidden(schema.GroupResource{Resource: kind}, key.Name, errors.New("user foo lacks permission"))
			}
			return c.Get(ctx, key, o, opts...)
		},
	})
	family := func(kind, field string) InfraCluster {
		return InfraCluster{GroupKind: schema.GroupKind{Group: infraGroup, Kind: kind}, CredentialField: field}
	}
	return &reconciler{live: live, mapper: kinds, Options: Options{InfraClusters: []InfraCluster{
		family("AWSCluster", "identityRef"), family("AzureCluster", "identityRef"), family("FooCluster", ""),
	}}}
}

// TestCredentials checks the precedence of credential sources, and that an unresolved reference
// never falls back to the provider's default credentials.
func TestCredentials(t *testing.T) {
	ref := func(group, kind, name string) *contract.CredentialReference {
		return &contract.CredentialReference{APIGroup: group, Kind: kind, Name: name}
	}
	named := func(fields ...any) map[string]any {
		out := map[string]any{}
		for i := 0; i < len(fields); i += 2 {
			out[fields[i].(string)] = fields[i+1]
		}
		return out
	}
	last := map[string]string{contract.CredentialsAnnotation: `{"kind":"Secret","name":"key","namespace":"ns"}`}
	for name, tc := range map[string]struct {
		own         *contract.CredentialReference
		annotations map[string]string
		deleted     bool
		// infra is the InfraCluster kind, or "" for no Cluster. spec is the InfraCluster's spec, or nil
		// if it does not exist.
		infra     string
		spec      any
		forbidden string
		// want is group/kind/namespace/name, or "" for default credentials. wantMessage is a substring
		// of the expected Problem.
		want, wantMessage string
		secret            bool
	}{
		"no reference":                      {},
		"credentialRef":                     {own: ref("", "Secret", "key"), want: "/Secret/ns/key", secret: true},
		"credentialRef takes precedence":    {own: ref("foo", "Account", "a"), infra: "FooCluster", forbidden: "FooCluster", want: "foo/Account/ns/a"},
		"credentialRef not found":           {own: ref("", "", "none"), wantMessage: "spec.credentialRef"},
		"unlisted kind is ignored":          {infra: "DockerCluster", forbidden: "DockerCluster", spec: named("credentialRef", named("name", "key"))},
		"InfraCluster without reference":    {infra: "AWSCluster", spec: named()},
		"empty reference":                   {infra: "AWSCluster", spec: named("identityRef", named("kind", "", "name", nil))},
		"other field is ignored":            {infra: "AWSCluster", spec: named("credentialRef", named("name", "key"))},
		"inherited from default field":      {infra: "FooCluster", spec: named("credentialRef", named("name", "key")), want: "/Secret/ns/key", secret: true},
		"inherited from custom field":       {infra: "AWSCluster", spec: named("identityRef", named("kind", "AWSClusterRoleIdentity", "name", "a")), want: infraGroup + "/AWSClusterRoleIdentity/ns/a"},
		"identity in another namespace":     {infra: "AzureCluster", spec: named("identityRef", named("apiVersion", "g/v1", "kind", "AzureClusterIdentity", "namespace", "x", "name", "a")), want: "g/AzureClusterIdentity/x/a"},
		"Secret with apiVersion":            {infra: "AzureCluster", spec: named("identityRef", named("apiVersion", "v1", "kind", "Secret", "name", "key")), want: "/Secret/ns/key", secret: true},
		"Secret in another namespace":       {infra: "AzureCluster", spec: named("identityRef", named("kind", "Secret", "namespace", "x", "name", "key")), wantMessage: "in namespace x"},
		"unknown fields":                    {infra: "FooCluster", spec: named("credentialRef", named("name", "key", "cloudName", "c", "cacert", int64(7))), want: "/Secret/ns/key", secret: true},
		"inherited Secret not found":        {infra: "FooCluster", spec: named("credentialRef", named("name", "none")), wantMessage: "spec.credentialRef of FooCluster foocluster"},
		"no name":                           {infra: "AWSCluster", spec: named("identityRef", named("kind", "AWSClusterRoleIdentity")), wantMessage: "name is required"},
		"reference is not an object":        {infra: "AWSCluster", spec: named("identityRef", "a"), wantMessage: "must be an object"},
		"name is not a string":              {infra: "AWSCluster", spec: named("identityRef", named("name", int64(7))), wantMessage: "name must be a string"},
		"malformed spec":                    {infra: "AWSCluster", spec: "a", wantMessage: "spec.identityRef of AWSCluster awscluster"},
		"InfraCluster forbidden":            {infra: "AWSCluster", forbidden: "AWSCluster", wantMessage: "user foo lacks permission"},
		"forbidden during deletion":         {infra: "AWSCluster", forbidden: "AWSCluster", annotations: last, deleted: true, wantMessage: "user foo lacks permission"},
		"Secret forbidden":                  {infra: "FooCluster", spec: named("credentialRef", named("name", "key")), forbidden: "Secret", wantMessage: "user foo lacks permission"},
		"InfraCluster not created yet":      {infra: "AWSCluster", wantMessage: "does not exist"},
		"InfraCluster deleted":              {infra: "AWSCluster", annotations: last, want: "/Secret/ns/key", secret: true},
		"Cluster deleted":                   {annotations: last, want: "/Secret/ns/key", secret: true},
		"deletion without saved reference":  {infra: "AWSCluster", deleted: true},
		"malformed annotation":              {infra: "AWSCluster", annotations: map[string]string{contract.CredentialsAnnotation: "mine"}, wantMessage: contract.CredentialsAnnotation},
		"annotation with another namespace": {annotations: map[string]string{contract.CredentialsAnnotation: `{"apiGroup":"g","kind":"Account","name":"a","namespace":"x"}`}, deleted: true, want: "g/Account/x/a"},
		"annotation with a foreign Secret":  {annotations: map[string]string{contract.CredentialsAnnotation: `{"kind":"Secret","name":"key","namespace":"x"}`}, wantMessage: "namespace x"},
		"empty annotation":                  {annotations: map[string]string{contract.CredentialsAnnotation: "{}"}, wantMessage: contract.CredentialsAnnotation},
		"InfraCluster overrides annotation": {infra: "FooCluster", annotations: map[string]string{contract.CredentialsAnnotation: "mine"}, spec: named("credentialRef", named("name", "key")), want: "/Secret/ns/key", secret: true},
	} {
		t.Run(name, func(t *testing.T) {
			o := newSpecObject(tc.annotations)
			o.spec.CredentialRef = tc.own
			if tc.deleted {
				now := metav1.Now()
				o.SetDeletionTimestamp(&now)
			}
			var present []client.Object
			var cluster *unstructured.Unstructured
			if tc.infra != "" {
				cluster = clusterOf(tc.infra, "Plane")
			}
			if tc.spec != nil {
				present = append(present, newUnstructured(infraGroup, "v1", tc.infra, tc.spec))
			}
			got, problem, err := newTestReconciler(t, tc.forbidden, present...).credentials(t.Context(), o, cluster)
			if err != nil {
				t.Fatal(err)
			}
			if tc.wantMessage != "" {
				if problem == nil || problem.Reason != contract.ReasonCredentialsNotFound || !strings.Contains(problem.Message, tc.wantMessage) {
					t.Errorf("got problem %+v and credentials %+v, want a problem containing %q", problem, got, tc.wantMessage)
				}
				return
			}
			if problem != nil {
				t.Fatalf("unexpected problem: %+v", problem)
			}
			text := ""
			if got.Ref != nil {
				text = strings.Join([]string{got.Ref.APIGroup, got.Ref.Kind, got.Namespace, got.Ref.Name}, "/")
			}
			if text != tc.want || (string(got.Secret["token"]) == "hidden") != tc.secret {
				t.Errorf("got credentials %q with %d keys, want %q (Secret data: %t)", text, len(got.Secret), tc.want, tc.secret)
			}
		})
	}
}

func TestOnlyInheritedCredentialRefIsSaved(t *testing.T) {
	o := newSpecObject(nil)
	used := Credentials{Ref: &contract.CredentialReference{APIGroup: "g", Kind: "Account", Name: "a"}, Namespace: "x", Secret: Secret{"token": []byte("hidden")}}
	saveCredentialRef(o, used)
	got, err := loadCredentialRef(o)
	if err != nil || got.Ref == nil || *got.Ref != *used.Ref || got.Namespace != "x" || strings.Contains(o.GetAnnotations()[contract.CredentialsAnnotation], "hidden") {
		t.Errorf("annotations %v load as %+v, %v, want the saved reference without Secret data", o.GetAnnotations(), got, err)
	}
	o.spec.CredentialRef = used.Ref
	saveCredentialRef(o, used)
	if len(o.GetAnnotations()) > 0 {
		t.Errorf("got annotations %v, want none when spec.credentialRef is set", o.GetAnnotations())
	}
}

// TestCredentialFieldsOfInfraClusters checks the credential fields against the CRDs of real
// infrastructure providers.
func TestCredentialFieldsOfInfraClusters(t *testing.T) {
	for kind, field := range map[string]string{"AWSCluster": "identityRef", "AzureCluster": "identityRef", "VSphereCluster": "identityRef", "GCPCluster": "credentialsRef"} {
		t.Run(kind, func(t *testing.T) {
			b, err := os.ReadFile(filepath.Join("..", "..", "internal", "model", "capi", "endpoint", "testdata", "infraclusters", infraGroup+"_"+strings.ToLower(kind)+"s.yaml"))
			if err != nil {
				t.Fatal(err)
			}
			crd := &apiextensionsv1.CustomResourceDefinition{}
			if err := yaml.Unmarshal(b, crd); err != nil {
				t.Fatal(err)
			}
			for _, v := range crd.Spec.Versions {
				spec := v.Schema.OpenAPIV3Schema.Properties["spec"]
				if !v.Served || spec.Properties[field].Properties["name"].Type == "string" {
					continue
				}
				t.Errorf("version %s has no spec.%s.name", v.Name, field)
			}
			example := map[string]any{"name": "a", "kind": "VSphereClusterIdentity"}
			got, err := parseCredentialRef(newUnstructured(infraGroup, "v1", kind, map[string]any{field: example}), field)
			if err != nil || got.Ref == nil || got.Ref.Name != "a" || got.Ref.APIGroup != infraGroup {
				t.Errorf("got %+v, %v, want a reference to a in the infrastructure group", got, err)
			}
		})
	}
}

// If RBAC forbids reading the Cluster's control plane object, isControlPlane must report a problem
// rather than just return false.
func TestIsControlPlane(t *testing.T) {
	plane := newUnstructured(infraGroup, "v1", "DockerCluster", nil) // Any kind can act as the control plane.
	plane.SetAnnotations(map[string]string{"loadbalancer.cluster.x-k8s.io/name": "lb"})
	for name, tc := range map[string]struct {
		forbidden    string
		role         clusterv1.Role
		annotation   string
		yes, unknown bool
	}{
		"named by control plane":             {yes: true},
		"control plane forbidden":            {forbidden: "DockerCluster", unknown: true},
		"explicit control plane role":        {forbidden: "DockerCluster", role: clusterv1.RoleControlPlane, yes: true},
		"explicit workload role":             {forbidden: "DockerCluster", role: clusterv1.RoleWorkload},
		"named by Cluster":                   {forbidden: "DockerCluster", annotation: "lb", yes: true},
		"Cluster names another LoadBalancer": {forbidden: "DockerCluster", annotation: "other"},
		"Cluster overrides control plane":    {annotation: "other"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := clusterOf("FooCluster", "DockerCluster")
			if tc.annotation != "" {
				cluster.SetAnnotations(map[string]string{"loadbalancer.cluster.x-k8s.io/name": tc.annotation})
			}
			l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "lb"}, Spec: clusterv1.LoadBalancerSpec{Role: tc.role}}
			yes, problem, err := newTestReconciler(t, tc.forbidden, plane.DeepCopy()).isControlPlane(t.Context(), l, cluster)
			if err != nil || yes != tc.yes || (problem != nil) != tc.unknown {
				t.Errorf("got %t, %+v, %v, want %t (problem: %t)", yes, problem, err, tc.yes, tc.unknown)
			}
			if problem != nil && (problem.Reason != contract.ReasonRoleUnknown || !strings.Contains(problem.Message, "user foo lacks permission")) {
				t.Errorf("unexpected problem: %+v", problem)
			}
		})
	}
}
