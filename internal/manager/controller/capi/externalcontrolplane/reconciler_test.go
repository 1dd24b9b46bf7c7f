package externalcontrolplane

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	controlplanev1 "fairlead.dev/fairlead/api/controlplane/v1beta1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// newTestReconciler returns a Reconciler and its fake client, which knows the Cluster kind.
func newTestReconciler(t *testing.T, f interceptor.Funcs, objects ...client.Object) (*Reconciler, client.Client) {
	t.Helper()
	scheme := runtime.NewScheme()
	if err := errors.Join(controlplanev1.AddToScheme(scheme), corev1.AddToScheme(scheme)); err != nil {
		t.Fatal(err)
	}
	of := schema.GroupVersionKind{Group: clusterv1.GroupVersion.Group, Version: "v1beta2", Kind: "Cluster"}
	scheme.AddKnownTypeWithName(of, &unstructured.Unstructured{})
	kinds := meta.NewDefaultRESTMapper(nil)
	kinds.Add(of, meta.RESTScopeNamespace)
	hub := fake.NewClientBuilder().WithScheme(scheme).WithStatusSubresource(&controlplanev1.ExternalControlPlane{}).WithObjects(objects...).WithInterceptorFuncs(f).Build()
	r := New(Options{Logger: slog.New(slog.DiscardHandler), Client: hub, Reader: hub, Mapper: kinds})
	t.Cleanup(r.prober.stop)
	return r, hub
}

func cluster(change ...func(*unstructured.Unstructured)) *unstructured.Unstructured {
	c := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{}}}
	c.SetAPIVersion("cluster.x-k8s.io/v1beta2")
	c.SetKind("Cluster")
	c.SetNamespace("ns")
	c.SetName("mine")
	c.SetUID("cluster-uid")
	for _, f := range change {
		f(c)
	}
	return c
}

func external(change ...func(*controlplanev1.ExternalControlPlane)) *controlplanev1.ExternalControlPlane {
	o := &controlplanev1.ExternalControlPlane{ObjectMeta: metav1.ObjectMeta{
		Namespace: "ns", Name: "of-mine", UID: "uid", Generation: 1,
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "cluster.x-k8s.io/v1beta2", Kind: "Cluster", Name: "mine", UID: "cluster-uid"}},
	}}
	for _, f := range change {
		f(o)
	}
	return o
}

func TestProbeRequiresActiveCluster(t *testing.T) {
	paused := func(c *unstructured.Unstructured) { c.Object["spec"] = map[string]any{"paused": true} }
	moving := func(c *unstructured.Unstructured) { c.SetAnnotations(map[string]string{clusterv1.MoveAnnotation: ""}) }
	annotated := func(o *controlplanev1.ExternalControlPlane) {
		o.Annotations = map[string]string{clusterv1.PausedAnnotation: ""}
	}
	for name, c := range map[string]struct {
		objects []client.Object
		asked   bool
		want    string // The expected Available reason and Paused status.
	}{
		"owned by a Cluster":             {[]client.Object{cluster(), external()}, true, "- False"},
		"no owner":                       {[]client.Object{cluster(), external(func(o *controlplanev1.ExternalControlPlane) { o.OwnerReferences = nil })}, false, "WaitingForCluster False"},
		"Cluster deleted":                {[]client.Object{external()}, false, "WaitingForCluster False"},
		"Cluster recreated":              {[]client.Object{cluster(func(c *unstructured.Unstructured) { c.SetUID("another") }), external()}, false, "WaitingForCluster False"},
		"Cluster paused":                 {[]client.Object{cluster(paused), external()}, false, "- True"},
		"paused by annotation":           {[]client.Object{cluster(), external(annotated)}, false, "- True"},
		"Cluster being moved":            {[]client.Object{cluster(moving), external()}, false, "- -"},
		"Cluster paused and being moved": {[]client.Object{cluster(moving, paused), external()}, false, "- -"},
	} {
		t.Run(name, func(t *testing.T) {
			r, hub := newTestReconciler(t, interceptor.Funcs{}, c.objects...)
			key := client.ObjectKeyFromObject(external())
			if _, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: key}); err != nil {
				t.Fatal(err)
			}
			r.prober.mu.Lock()
			probed := r.prober.states[key] != nil
			r.prober.mu.Unlock()
			if probed != c.asked {
				t.Errorf("probed = %t, want %t", probed, c.asked)
			}
			o := external()
			if err := hub.Get(t.Context(), key, o); err != nil {
				t.Fatal(err)
			}
			words := []string{"-", "-"}
			if got := availableReason(o); got != "" {
				words[0] = got
			}
			if p := meta.FindStatusCondition(o.Status.Conditions, controlplanev1.ConditionPaused); p != nil {
				words[1] = string(p.Status)
			}
			if got := strings.Join(words, " "); got != c.want {
				t.Errorf("conditions = %s, want %s", got, c.want)
			}
		})
	}
}

func TestKubeconfigSecretErrors(t *testing.T) {
	secret := func(label string, data map[string][]byte) *corev1.Secret {
		return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "mine-kubeconfig", Labels: map[string]string{clusterv1.ClusterNameLabel: label}}, Data: data}
	}
	fails := func(err error) interceptor.Funcs {
		return interceptor.Funcs{Get: func(context.Context, client.WithWatch, client.ObjectKey, client.Object, ...client.GetOption) error {
			return err
		}}
	}
	for name, c := range map[string]struct {
		hub      interceptor.Funcs
		secret   *corev1.Secret
		reason   string
		wantText string
	}{
		"not found":       {interceptor.Funcs{}, secret("mine", nil), controlplanev1.ReasonKubeconfigMissing, "Secret mine-kubeconfig not found"},
		"forbidden":       {fails(apierrors.NewForbidden(schema.GroupResource{Resource: "secrets"}, "mine-kubeconfig", nil)), nil, controlplanev1.ReasonKubeconfigForbidden, "add cluster-api to the Helm value permissions"},
		"transient error": {fails(errors.New("unreachable")), nil, "", ""},
		"wrong label":     {interceptor.Funcs{}, secret("other", map[string][]byte{"value": kubeconfig(t, nil)}), controlplanev1.ReasonKubeconfigInvalid, `cluster.x-k8s.io/cluster-name=mine for Cluster API to find it, but the value is "other"`},
		"without a label": {interceptor.Funcs{}, secret("", map[string][]byte{"value": kubeconfig(t, nil)}), controlplanev1.ReasonKubeconfigInvalid, `the value is ""`},
		"wrong key":       {interceptor.Funcs{}, secret("mine", map[string][]byte{"kubeconfig": kubeconfig(t, nil)}), controlplanev1.ReasonKubeconfigInvalid, "key value: "},
		"garbage":         {interceptor.Funcs{}, secret("mine", map[string][]byte{"value": []byte("users: " + sensitive)}), controlplanev1.ReasonKubeconfigInvalid, "key value: cannot parse"},
	} {
		t.Run(name, func(t *testing.T) {
			var objects []client.Object
			if c.secret != nil && c.reason != controlplanev1.ReasonKubeconfigMissing {
				objects = append(objects, c.secret)
			}
			r, _ := newTestReconciler(t, c.hub, objects...)
			switch got := r.probe(t.Context(), "ns", "mine"); {
			case got == nil && c.reason != "":
				t.Error("got no result, want one")
			case got != nil && (got.Reason != c.reason || !strings.Contains(got.Message, c.wantText) || strings.Contains(got.Message, sensitive)):
				t.Errorf("unexpected result %+v", *got)
			}
		})
	}
}

// The expected cluster UID comes from the spec or from the first successful probe. An initialized
// control plane stays initialized.
func TestApplyResult(t *testing.T) {
	const a, b = "uid-a", "uid-b"
	reached := func(uid string) ProbeResult {
		return ProbeResult{Reason: controlplanev1.ReasonAvailable, Version: "v1.37.0", ClusterUID: uid}
	}
	down := failure(controlplanev1.ReasonUnreachable, "The server is unreachable.")
	for name, c := range map[string]struct {
		spec       string
		found      []ProbeResult
		wantReason string
		uid        string
		ever       bool
	}{
		"never reached":             {"", []ProbeResult{down}, controlplanev1.ReasonUnreachable, "", false},
		"reached":                   {"", []ProbeResult{reached(a)}, controlplanev1.ReasonAvailable, a, true},
		"unreachable after success": {"", []ProbeResult{reached(a), down}, controlplanev1.ReasonUnreachable, a, true},
		"UID changed":               {"", []ProbeResult{reached(a), reached(b)}, controlplanev1.ReasonClusterUIDMismatch, a, true},
		"UID changed back":          {"", []ProbeResult{reached(a), reached(b), reached(a)}, controlplanev1.ReasonAvailable, a, true},
		"UID differs from spec":     {b, []ProbeResult{reached(a)}, controlplanev1.ReasonClusterUIDMismatch, "", false},
		"UID matches spec":          {b, []ProbeResult{reached(b)}, controlplanev1.ReasonAvailable, b, true},
	} {
		t.Run(name, func(t *testing.T) {
			o := external(func(o *controlplanev1.ExternalControlPlane) { o.Spec.ClusterUID = c.spec })
			for _, f := range c.found {
				applyResult(o, f)
			}
			ever := o.Status.Initialization != nil && o.Status.Initialization.ControlPlaneInitialized
			if availableReason(o) != c.wantReason || o.Status.ClusterUID != c.uid || ever != c.ever || (o.Status.Version != "") != c.ever {
				t.Errorf("unexpected status %+v", o.Status)
			}
			if is := meta.IsStatusConditionTrue(o.Status.Conditions, controlplanev1.ConditionAvailable); is != (c.wantReason == controlplanev1.ReasonAvailable) {
				t.Errorf("Available = %t, want %t", is, !is)
			}
		})
	}
	// Setting spec.clusterUID accepts a cluster that was rejected before.
	o := external()
	applyResult(o, reached(a))
	applyResult(o, reached(b))
	o.Spec.ClusterUID = b
	if applyResult(o, reached(b)); availableReason(o) != controlplanev1.ReasonAvailable || o.Status.ClusterUID != b {
		t.Errorf("unexpected status %+v", o.Status)
	}
}

func TestNoWritesInSteadyState(t *testing.T) {
	writes := 0
	r, _ := newTestReconciler(t, interceptor.Funcs{SubResourcePatch: func(ctx context.Context, c client.Client, sub string, o client.Object, p client.Patch, opts ...client.SubResourcePatchOption) error {
		writes++
		return c.SubResource(sub).Patch(ctx, o, p, opts...)
	}}, cluster(), external())
	for range 5 {
		if _, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: client.ObjectKeyFromObject(external())}); err != nil {
			t.Fatal(err)
		}
		r.prober.running.Wait()
	}
	if writes != 2 { // One write sets the initial status, and one records the probe result.
		t.Errorf("got %d writes, want 2", writes)
	}
}

func TestProbeRefusesLocalServers(t *testing.T) {
	r, _ := newTestReconciler(t, interceptor.Funcs{})
	for _, host := range []string{"127.0.0.1", "localhost", "[::ffff:127.0.0.1]"} {
		s := &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{clusterv1.ClusterNameLabel: "mine"}},
			Data:       map[string][]byte{"value": []byte(strings.ReplaceAll(string(kubeconfig(t, nil)), "api.example.com:6443", host+":1"))},
		}
		if got := r.probeWithSecret(t.Context(), s, "mine"); !strings.Contains(got.Message, "--allow-local-control-planes") {
			t.Errorf("host %q: got %+v, want the address to be refused", host, got)
		}
	}
}
