//go:build long

package install_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/go-logr/logr"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

const waitTimeout = 60 * time.Second

// cluster is a control plane with Pod Security admission enabled.
type cluster struct {
	*kubetest.Cluster
}

func start(t *testing.T, name string) *cluster {
	t.Helper()
	ctrllog.SetLogger(logr.Discard()) // Without a logger, controller-runtime prints a stack trace.
	return &cluster{kubetest.StartCluster(t, testkit.Options{Name: name, PodSecurity: true, PriorityAndFairness: true})}
}

// apply applies objects in order with server-side apply. The test fails if an object is invalid, or
// if applying it again would change its generation.
func (c *cluster) apply(t *testing.T, objects []*unstructured.Unstructured) {
	t.Helper()
	for _, o := range objects {
		what := fmt.Sprintf("%s %s in %s", o.GetKind(), o.GetName(), c.Name())
		poll.Eventually(t, waitTimeout, "applying "+what, func(ctx context.Context) error {
			err := c.API.Apply(ctx, client.ApplyConfigurationFromUnstructured(o.DeepCopy()), client.FieldOwner("kubectl"))
			if apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) {
				t.Fatalf("%s: %v", what, err)
			}
			return err // Retry, because a new CRD may not be established yet.
		})
	}
	for _, o := range objects {
		before := c.get(t, o)
		again := client.ApplyConfigurationFromUnstructured(o.DeepCopy())
		if err := c.API.Apply(t.Context(), again, client.FieldOwner("kubectl"), client.DryRunAll); err != nil {
			t.Errorf("applying %s %s to %s again: %v", o.GetKind(), o.GetName(), c.Name(), err)
		}
		if after := c.get(t, o); after.GetGeneration() != before.GetGeneration() {
			t.Errorf("%s %s changes when it is applied again", o.GetKind(), o.GetName())
		}
	}
}

func (c *cluster) get(t *testing.T, o *unstructured.Unstructured) *unstructured.Unstructured {
	t.Helper()
	u := &unstructured.Unstructured{}
	u.SetGroupVersionKind(o.GroupVersionKind())
	kubetest.Must(t, c.API.Get(t.Context(), client.ObjectKeyFromObject(o), u))
	return u
}

func (c *cluster) create(t *testing.T, text string) {
	t.Helper()
	c.Create(t, kubetest.Parse(t, text))
}

// account creates a ServiceAccount if needed and returns the path of its kubeconfig.
func (c *cluster) account(t *testing.T, namespace, name string) string {
	t.Helper()
	c.Ensure(t, kubetest.Namespace(namespace), &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}})
	return c.KubeconfigFor(t, namespace, name)
}

// template returns the name and Pod template of the first object of the given kind.
func template(t *testing.T, objects []*unstructured.Unstructured, kind string) (types.NamespacedName, corev1.PodTemplateSpec) {
	t.Helper()
	for _, o := range objects {
		if o.GetKind() != kind {
			continue
		}
		w := appsv1.Deployment{} // DaemonSets also use spec.template.
		spec, _, err := unstructured.NestedMap(o.Object, "spec", "template")
		if err == nil {
			err = runtime.DefaultUnstructuredConverter.FromUnstructured(spec, &w.Spec.Template)
		}
		kubetest.Must(t, err)
		return client.ObjectKeyFromObject(o), w.Spec.Template
	}
	t.Fatalf("no %s", kind)
	return types.NamespacedName{}, corev1.PodTemplateSpec{}
}

// checkPodAdmitted uses a dry run to check that the namespace admits a Pod with this template.
func (c *cluster) checkPodAdmitted(t *testing.T, namespace string, p corev1.PodTemplateSpec) {
	t.Helper()
	pod := &corev1.Pod{ObjectMeta: p.ObjectMeta, Spec: p.Spec}
	pod.Namespace, pod.Name = namespace, "one"
	poll.Eventually(t, waitTimeout, "namespace "+namespace+" to admit the Pod", func(ctx context.Context) error {
		err := c.API.Create(ctx, pod.DeepCopy(), client.DryRunAll)
		if apierrors.IsForbidden(err) {
			return err // Retry, because the ServiceAccount may not exist yet.
		}
		kubetest.Must(t, err)
		return nil
	})
}
