//go:build e2e

package recorded

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"math/big"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/source/ingress"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/agent/syncer/syncertest"
	"fairlead.dev/fairlead/internal/cli/migrate"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/test/golden"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
)

const (
	namespace = "corpus"

	// podAddress is in the Tenant's target CIDRs. The test replaces it with loopback after the translation.
	podAddress = "10.0.0.9"
)

// objects returns the objects of c for the tenant cluster. Its Ingresses have the class nginx, and distinct ages.
func (c recordedCase) objects(t *testing.T, scheme *runtime.Scheme) (objects []client.Object) {
	for name, hosts := range c.Certificates {
		objects = append(objects, tlsSecret(t, name, hosts))
	}

	decoder := serializer.NewCodecFactory(scheme).UniversalDeserializer()
	for i, text := range c.Objects {
		object, _, err := decoder.Decode(bytes.ReplaceAll(text, []byte("BACKEND"), []byte(podAddress)), nil, nil)
		check(t, err)

		switch o := object.(type) {
		case *networkingv1.Ingress:
			o.Spec.IngressClassName = ptr.To("nginx")
			o.CreationTimestamp = metav1.Unix(int64(i), 0)
		case *discoveryv1.EndpointSlice:
			for i := range o.Ports {
				o.Ports[i].Protocol = ptr.To(corev1.ProtocolTCP)
			}
		}
		objects = append(objects, object.(client.Object))
	}
	return objects
}

// tlsSecret returns a self-signed certificate whose common name is that of the Secret.
func tlsSecret(t *testing.T, name string, hosts []string) *corev1.Secret {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		Subject:      pkix.Name{CommonName: name},
		DNSNames:     hosts,
		NotBefore:    time.Unix(0, 0),
		NotAfter:     time.Now().Add(24 * time.Hour),
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	check(t, err)
	encodedKey, err := x509.MarshalPKCS8PrivateKey(key)
	check(t, err)

	return &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name},
		Data: map[string][]byte{
			corev1.TLSCertKey:       pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}),
			corev1.TLSPrivateKeyKey: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encodedKey}),
		},
	}
}

// migrateCheck returns the report for a cluster that has objects and the controller of the recording.
func migrateCheck(objects []client.Object) migrate.Report {
	meta := metav1.ObjectMeta{Namespace: "ingress-nginx", Name: "controller"}
	container := corev1.Container{Args: []string{
		"/nginx-ingress-controller", "--configmap=ingress-nginx/controller", "--publish-service=ingress-nginx/controller",
	}}
	deployment := appsv1.Deployment{ObjectMeta: meta}
	deployment.Spec.Template.Spec.Containers = []corev1.Container{container}

	cluster := &migrate.Objects{
		FromCluster: true,
		Tunnel:      true, // All targets are Pods.
		Secrets:     sets.New[string](),
		Deployments: []appsv1.Deployment{deployment},
		ConfigMaps: []corev1.ConfigMap{{
			ObjectMeta: meta,
			Data:       map[string]string{"allow-snippet-annotations": "true", "annotations-risk-level": "Critical"},
		}},
		Services: []corev1.Service{{
			ObjectMeta: meta,
			Spec:       corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer, Ports: []corev1.ServicePort{{Port: 80}, {Port: 443}}},
		}},
	}
	for _, object := range objects {
		switch o := object.(type) {
		case *networkingv1.Ingress:
			cluster.Ingresses = append(cluster.Ingresses, *o)
		case *corev1.Service:
			cluster.Services = append(cluster.Services, *o)
		case *corev1.Secret:
			cluster.Secrets.Insert(namespace + "/" + o.Name)
		}
	}
	return migrate.Check(cluster)
}

// runAgent moves the Ingresses among objects to the class in report, and returns what the agent writes to the hub.
func runAgent(t *testing.T, scheme *runtime.Scheme, report migrate.Report, objects []client.Object) []runtime.Object {
	var manifests []client.Object
	for _, manifest := range report.Manifests {
		manifests = append(manifests, manifest.(client.Object))
	}
	return syncIngresses(t, scheme, report.Classes[0].Name, append(manifests, objects...))
}

// syncIngresses is like runAgent for an IngressClass that is among objects.
func syncIngresses(t *testing.T, scheme *runtime.Scheme, class string, objects []client.Object) (written []runtime.Object) {
	synctest.Test(t, func(t *testing.T) {
		tenant, hub := syncertest.NewTenant(scheme), syncertest.NewHub(scheme)
		check(t, tenant.AddIndex(&discoveryv1.EndpointSlice{}, podtargets.OwnerIndex, func(slice client.Object) []string {
			return []string{slice.GetNamespace() + "/" + slice.GetLabels()[discoveryv1.LabelServiceName]}
		}))

		for _, object := range objects {
			if ing, ok := object.(*networkingv1.Ingress); ok {
				ing.Spec.IngressClassName = &class
				time.Sleep(time.Second) // fake clock
			}
			check(t, tenant.Create(t.Context(), object))
		}

		source := ingress.NewSource(&syncer.Env{
			Tenant:     tenant,
			TenantLive: tenant,
			Hub:        hub,
			HubLive:    hub,
			HubAccess:  syncer.NewHubAccess(hub),
			Namespace:  golden.Tenant,
			Defaults:   podTargets{},
			NodePorts:  &syncertest.NodePorts{},
			Emit:       func(syncer.Event) {},
			Log:        slog.New(slog.DiscardHandler),
			Metrics:    syncer.NewMetrics(golden.Tenant),
		})
		stop := syncertest.Start(t, source, tenant, hub)
		time.Sleep(5 * time.Second) // fake clock
		synctest.Wait()
		stop()

		written = appendAll[*clusterv1.LoadBalancer](written, hub)
		written = appendAll[*v1alpha1.Route](written, hub)
		written = appendAll[*v1alpha1.RouteCertificate](written, hub)
		written = appendAll[*v1alpha1.TargetGroup](written, hub)
	})
	return written
}

func appendAll[T client.Object](objects []runtime.Object, from *syncertest.Cluster) []runtime.Object {
	for _, object := range syncertest.All[T](from) {
		objects = append(objects, object)
	}
	return objects
}

// podTargets holds the hub's settings for a Tenant with Pod targets.
type podTargets struct{ syncer.Defaults }

func (podTargets) Synced() bool                               { return true }
func (podTargets) Class() string                              { return golden.Class }
func (podTargets) CheckClass(string) *diagnostic.Problem      { return nil }
func (podTargets) TargetType() v1alpha1.TargetType            { return v1alpha1.TargetTypePod }
func (podTargets) SettingsChanged() <-chan event.GenericEvent { return make(chan event.GenericEvent) }

func (podTargets) Tenant() *v1alpha1.Tenant {
	return &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: golden.Tenant}}
}

func (podTargets) LoadBalancerClass(name string) *v1alpha1.LoadBalancerClass {
	return &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: name}}
}
