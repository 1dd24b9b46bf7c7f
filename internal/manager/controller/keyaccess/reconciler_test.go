package keyaccess

import (
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func TestSubjectsAreTheIdentitiesOfAllowedPools(t *testing.T) {
	proxy := func(name, pool, node string) (p v1alpha1.Proxy) {
		p.Name = name
		p.Spec.Pool = pool
		p.Annotations = map[string]string{v1alpha1.AnnotationNode: node}
		return p
	}
	proxies := []v1alpha1.Proxy{proxy("a", "edge", ""), proxy("b", "hub", "b"), proxy("c", "hub", "c")}

	for pool, want := range map[string][]string{
		"edge":  {"/" + v1alpha1.ProxyUserPrefix + "a", v1alpha1.ProxyNamespace + "/a"},
		"hub":   {v1alpha1.ProxyPodNamespace + "/" + podAccount},
		"empty": nil,
	} {
		var got []string
		for _, subject := range subjectsOf(proxies, sets.New(pool)) {
			got = append(got, subject.Namespace+"/"+subject.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("pool %s: got subjects %q, want %q", pool, got, want)
		}
	}
}

func TestBindingWithoutLabelIsRepaired(t *testing.T) {
	binding := newBinding("prod", []rbacv1.Subject{{Kind: rbacv1.UserKind, Name: "removed"}})
	binding.Labels = nil
	r := &Reconciler{Client: fake.NewClientBuilder().WithObjects(binding).Build()}

	want := []rbacv1.Subject{{Kind: rbacv1.UserKind, Name: "current"}}
	if err := r.bind(t.Context(), "prod", want); err != nil {
		t.Fatal(err)
	}

	if err := r.Client.Get(t.Context(), client.ObjectKeyFromObject(binding), binding); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(binding.Subjects, want) || len(binding.Labels) == 0 {
		t.Errorf("got the subjects %v and the labels %v, want %v and a label", binding.Subjects, binding.Labels, want)
	}
}
