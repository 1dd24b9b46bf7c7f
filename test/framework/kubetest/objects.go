package kubetest

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

// Create creates the objects in order.
func (c *Cluster) Create(t testing.TB, objects ...client.Object) {
	t.Helper()
	for _, o := range objects {
		if err := c.API.Create(t.Context(), o); err != nil {
			t.Fatalf("creating %s: %v", Describe(o), err)
		}
	}
}

// Ensure creates the objects that do not exist. It retries errors, because an object's CRD,
// namespace or webhook may not be ready yet.
func (c *Cluster) Ensure(t testing.TB, objects ...client.Object) {
	t.Helper()
	for _, o := range objects {
		poll.Eventually(t, Timeout, Describe(o)+" to be created", func(ctx context.Context) error {
			return client.IgnoreAlreadyExists(c.API.Create(ctx, o))
		})
	}
}

// Get reads the object with o's namespace and name into o.
func (c *Cluster) Get(t testing.TB, o client.Object) {
	t.Helper()
	Must(t, c.API.Get(t.Context(), client.ObjectKeyFromObject(o), o))
}

// Delete deletes an object without waiting for its finalizers.
func (c *Cluster) Delete(t testing.TB, o client.Object) {
	t.Helper()
	Must(t, c.API.Delete(t.Context(), o))
}

// DeleteInUse deletes an object in spite of the hub's deletion protection. Its finalizers still apply.
func DeleteInUse(ctx context.Context, api client.Client, o client.Object) error {
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:"true"}}}`, v1alpha1.AnnotationAllowDeletion)
	if err := api.Patch(ctx, o.DeepCopyObject().(client.Object), client.RawPatch(types.MergePatchType, patch)); err != nil {
		return err
	}
	return api.Delete(ctx, o)
}

// WaitDeleted waits until an object no longer exists. If o has a UID, the wait also ends when
// another object has taken its name.
func (c *Cluster) WaitDeleted(t testing.TB, o client.Object) {
	t.Helper()
	uid := o.GetUID()
	poll.Eventually(t, Timeout, Describe(o)+" to be deleted", func(ctx context.Context) error {
		err := c.API.Get(ctx, client.ObjectKeyFromObject(o), o)
		if err == nil && (uid == "" || o.GetUID() == uid) {
			return fmt.Errorf("object still exists with finalizers %q", o.GetFinalizers())
		}
		return client.IgnoreNotFound(err)
	})
}

// Update reads o, calls mutate and writes the result, and repeats this until the write succeeds.
func Update[T client.Object](t testing.TB, api client.Client, o T, mutate func(T)) {
	t.Helper()
	Wait(t, api, o, "to be updated", func(o T) error {
		mutate(o)
		return api.Update(t.Context(), o)
	})
}

// Wait rereads o until check returns nil.
func Wait[T client.Object](t testing.TB, api client.Reader, o T, what string, check func(T) error) {
	t.Helper()
	poll.Eventually(t, Timeout, Describe(o)+": "+what, readAndCheck(api, o, check))
}

// WaitFast is like Wait for brief states and for measurements. It does not slow down.
func WaitFast[T client.Object](t testing.TB, api client.Reader, o T, what string, check func(T) error) {
	t.Helper()
	poll.Every(t, 50*time.Millisecond, Timeout, Describe(o)+": "+what, readAndCheck(api, o, check))
}

// WaitSlow is like Wait for slow operations such as rollouts. It polls less often.
func WaitSlow[T client.Object](t testing.TB, api client.Reader, o T, timeout time.Duration, what string, check func(T) error) {
	t.Helper()
	poll.Every(t, 200*time.Millisecond, timeout, Describe(o)+": "+what, readAndCheck(api, o, check))
}

func readAndCheck[T client.Object](api client.Reader, o T, check func(T) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if err := api.Get(ctx, client.ObjectKeyFromObject(o), o); err != nil {
			return err
		}
		return check(o)
	}
}

// CheckCondition returns an error unless a condition has the given status and reason. An empty
// reason matches any.
func CheckCondition(conditions []metav1.Condition, conditionType string, status metav1.ConditionStatus, reason string) error {
	c := meta.FindStatusCondition(conditions, conditionType)
	if c == nil {
		return fmt.Errorf("condition %s is not set", conditionType)
	}
	if c.Status != status || reason != "" && c.Reason != reason {
		return fmt.Errorf("condition %s is %s/%s (%s), want %s/%s", c.Type, c.Status, c.Reason, c.Message, status, cmp.Or(reason, "*"))
	}
	return nil
}

// Describe returns an object's kind and name for use in messages.
func Describe(o client.Object) string {
	return cmp.Or(o.GetObjectKind().GroupVersionKind().Kind, fmt.Sprintf("%T", o)) + " " + o.GetName()
}

// Parse decodes one YAML manifest.
func Parse(t testing.TB, manifest string) *unstructured.Unstructured {
	t.Helper()
	u := &unstructured.Unstructured{}
	if err := yaml.Unmarshal([]byte(manifest), &u.Object); err != nil {
		t.Fatalf("%v in\n%s", err, manifest)
	}
	return u
}

// ClusterAPICRD returns the CRD of a core Cluster API resource, such as "machines".
func ClusterAPICRD(t testing.TB, resource string) *unstructured.Unstructured {
	t.Helper()
	u, err := testkit.ClusterAPICRD(t.Context(), resource)
	Must(t, err)
	return u
}

// Namespace builds a Namespace.
func Namespace(name string) *corev1.Namespace {
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}
}

// ProxyClass builds a LoadBalancerClass that is served by a proxy pool.
func ProxyClass(name, proxyPool, addressPool string) *v1alpha1.LoadBalancerClass {
	return &v1alpha1.LoadBalancerClass{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec:       v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: proxyPool}, AddressPools: []string{addressPool}},
	}
}

// NodeTargets builds the TargetGroup of a tenant that has one node, named node-1.
func NodeTargets(namespace string, address netip.Addr) *v1alpha1.TargetGroup {
	return &v1alpha1.TargetGroup{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "nodes-0", Labels: map[string]string{v1alpha1.LabelTargets: v1alpha1.TargetsNodes}},
		Spec:       v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Name: "node-1", UID: "uid-1", Addresses: []string{address.String()}}}},
	}
}

// AddFutureField adds the boolean spec.future to a CRD, as a newer version of Fairlead could. The API server accepts
// the field a moment later, and open watches keep pruning it for a few seconds.
func AddFutureField(t testing.TB, api client.Client, crd string) {
	t.Helper()
	const addField = `[{"op": "add", "path": "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/future", "value": {"type": "boolean"}}]`
	definition := Parse(t, "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: "+crd+"}}")
	Must(t, api.Patch(t.Context(), definition, client.RawPatch(types.JSONPatchType, []byte(addField))))
}
