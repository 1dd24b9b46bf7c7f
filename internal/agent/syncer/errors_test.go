package syncer

import (
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

func TestSchemaErrorNamesFieldsOfService(t *testing.T) {
	l := LoadBalancer("web", map[string]string{v1alpha1.AnnotationOrigin: "Service/shop/web"}, clusterv1.LoadBalancerSpec{})
	err := apierrors.NewInvalid(schema.GroupKind{Kind: "LoadBalancer"}, l.Name, field.ErrorList{
		field.Required(field.NewPath("spec", "sourceRanges").Index(2), ""),
		field.Required(field.NewPath("spec", "selector"), ""),
	})

	renameInvalidFields(err, l)

	got := validationCauses(err)
	if !strings.HasPrefix(got, "spec.loadBalancerSourceRanges: ") || !strings.Contains(got, "; spec.selector: ") {
		t.Errorf("got %q, want spec.loadBalancerSourceRanges and spec.selector", got)
	}
}
