package agent

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

func TestTenantCacheKeepsOnlyAnnotationsInUse(t *testing.T) {
	const foreign = "example.com/large"
	large := strings.Repeat("x", 50_000)
	serviceOfType := func(kind v1.ServiceType) *v1.Service { return &v1.Service{Spec: v1.ServiceSpec{Type: kind}} }
	for _, c := range []struct {
		object                       client.Object
		lastApplied, foreignRemained int
	}{
		{serviceOfType(v1.ServiceTypeClusterIP), 0, maxUnreadValueBytes},
		{&discoveryv1.EndpointSlice{}, 0, maxUnreadValueBytes},
		{&gwv1.HTTPRoute{}, 0, maxUnreadValueBytes},
		// The annotations of other projects can restrict access to these.
		{serviceOfType(v1.ServiceTypeLoadBalancer), 0, len(large)},
		{serviceOfType(v1.ServiceTypeNodePort), 0, len(large)},
		{&networkingv1.Ingress{}, 0, len(large)},
		{&gwv1.Gateway{}, 0, len(large)},
		// The controllers of a management cluster write whole objects.
		{&v1alpha1.TargetGroup{}, len(large), len(large)},
	} {
		want := map[string]int{
			v1.LastAppliedConfigAnnotation:  c.lastApplied,
			foreign:                         c.foreignRemained,
			v1alpha1.AnnotationMultiCluster: len(large),
			"unknown fields":                len(large),
		}
		annotations := map[string]string{}
		for key := range want {
			annotations[key] = large
		}
		c.object.SetAnnotations(annotations)

		if _, err := tenantCache(Options{Ingress: true}).DefaultTransform(c.object); err != nil {
			t.Fatal(err)
		}
		got := map[string]int{}
		for key := range want {
			got[key] = len(c.object.GetAnnotations()[key])
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%T: got the lengths %v, want %v", c.object, got, want)
		}
	}
}

func TestSecretsAreTrimmedPageByPage(t *testing.T) {
	const secrets = 3*listPageSize + 1
	// Like an API server's watch cache, this ignores the limit of a request that has a resource version.
	list := func(_ context.Context, options metav1.ListOptions) (runtime.Object, error) {
		if options.ResourceVersion != "" || options.Limit == 0 || options.Limit > listPageSize {
			return nil, fmt.Errorf("the response to %+v would be too large", options)
		}
		first, _ := strconv.Atoi(options.Continue) // It is empty for the first page.
		page := &v1.SecretList{}
		for range min(int(options.Limit), secrets-first) {
			page.Items = append(page.Items, v1.Secret{Data: map[string][]byte{"release": {1}, v1.TLSCertKey: {1}}})
		}
		if next := first + len(page.Items); next < secrets {
			page.Continue = strconv.Itoa(next)
		}
		return page, nil
	}

	source := withTrimmedPages(&toolscache.ListWatch{ListWithContextFunc: list}, secretcopy.Trim)
	all, err := toolscache.ToListerWithContext(source).ListWithContext(t.Context(), metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		t.Fatal(err)
	}

	got := all.(*v1.SecretList)
	if len(got.Items) != secrets || got.Continue != "" {
		t.Errorf("got %d Secrets and the continue token %q, want all %d", len(got.Items), got.Continue, secrets)
	}
	if slices.ContainsFunc(got.Items, func(s v1.Secret) bool { return len(s.Data) != 1 }) {
		t.Error("a Secret is not trimmed")
	}
}
