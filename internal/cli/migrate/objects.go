package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Objects is the input of Check.
type Objects struct {
	Ingresses      []networkingv1.Ingress
	IngressClasses []networkingv1.IngressClass
	Services       []corev1.Service
	ConfigMaps     []corev1.ConfigMap
	Deployments    []appsv1.Deployment
	DaemonSets     []appsv1.DaemonSet
	// Pods holds the Pods in files, or those in a cluster's namespace kube-system.
	Pods []corev1.Pod
	// Endpoint is the host and port that a cluster's nodes use for its API servers, if kubeadm has published it.
	Endpoint string
	// Hub describes the hub that would serve the control plane. It is nil if none was read.
	Hub *Hub
	// Others holds objects of other kinds, such as those of the Gateway API, but no Secrets.
	Others []unstructured.Unstructured
	// ForbiddenKinds lists the kinds for Others that the user may not list in the cluster.
	ForbiddenKinds []string
	// Skipped lists the files and documents that could not be used.
	Skipped []Skipped
	// Secrets holds all Secrets as NAMESPACE/NAME. It is nil if they are unknown.
	Secrets sets.Set[string]
	// FromCluster is true if an object that is missing here does not exist.
	FromCluster bool
	// Tunnel assumes that the cluster joins through a tunnel, so that all targets are Pods.
	Tunnel bool

	IngressClassParameters []ingressv1.IngressClassParameters
}

func nameOf(o metav1.Object) string { return o.GetNamespace() + "/" + o.GetName() }

// configMap returns the ConfigMap NAMESPACE/NAME, or nil.
func (o *Objects) configMap(name string) *corev1.ConfigMap {
	for i := range o.ConfigMaps {
		if nameOf(&o.ConfigMaps[i]) == name {
			return &o.ConfigMaps[i]
		}
	}
	return nil
}

// ReadCluster reads the input of "migrate check" from all namespaces of a cluster, which need not run Fairlead.
// The Deployments and DaemonSets reveal the ingress-nginx controllers and their flags. Of Secrets, it reads
// only the metadata.
func ReadCluster(ctx context.Context, c client.Reader) (*Objects, error) {
	var (
		ingresses   networkingv1.IngressList
		classes     networkingv1.IngressClassList
		services    corev1.ServiceList
		deployments appsv1.DeploymentList
		daemonSets  appsv1.DaemonSetList
	)
	for _, list := range []client.ObjectList{&ingresses, &classes, &services, &deployments, &daemonSets} {
		if err := c.List(ctx, list); err != nil {
			return nil, fmt.Errorf("reading the cluster: %w", err)
		}
	}
	o := &Objects{
		Ingresses:      ingresses.Items,
		IngressClasses: classes.Items,
		Services:       services.Items,
		Deployments:    deployments.Items,
		DaemonSets:     daemonSets.Items,
		FromCluster:    true,
	}

	if err := o.readConfigMaps(ctx, c); err != nil {
		return nil, err
	}
	if err := o.readClassParameters(ctx, c); err != nil {
		return nil, err
	}
	if err := o.readHeaderMaps(ctx, c); err != nil {
		return nil, err
	}
	if err := o.readSecretNames(ctx, c); err != nil {
		return nil, err
	}
	if err := o.readControlPlane(ctx, c); err != nil {
		return nil, err
	}
	if err := o.readGateways(ctx, c); err != nil {
		return nil, err
	}
	return o, nil
}

// readConfigMaps reads the ConfigMaps of each ingress-nginx installation: the one with its settings, and those
// with its headers and its TCP and UDP services. The check translates them into the replacing class.
func (o *Objects) readConfigMaps(ctx context.Context, c client.Reader) error {
	for _, ctrl := range runningControllers(o) {
		if err := o.readConfigMap(ctx, c, ctrl.flags[flagConfigMap]); err != nil {
			return err
		}
		ctrl.config = o.configMap(ctrl.flags[flagConfigMap])

		for _, name := range ctrl.otherConfigMaps() {
			if err := o.readConfigMap(ctx, c, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// readConfigMap adds the ConfigMap NAMESPACE/NAME, if it exists.
func (o *Objects) readConfigMap(ctx context.Context, c client.Reader, key string) error {
	namespace, name, ok := strings.Cut(key, "/")
	if !ok || o.configMap(key) != nil {
		return nil
	}

	var configMap corev1.ConfigMap
	err := c.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, &configMap)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("reading ConfigMap %s: %w", key, err)
	}
	o.ConfigMaps = append(o.ConfigMaps, configMap)
	return nil
}

// readSecretNames fills o.Secrets from metadata alone, so that the check can report missing Secrets without reading
// their contents. It leaves o.Secrets nil if listing is forbidden.
func (o *Objects) readSecretNames(ctx context.Context, c client.Reader) error {
	list := &metav1.PartialObjectMetadataList{}
	list.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind("SecretList"))
	err := c.List(ctx, list)
	if apierrors.IsForbidden(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("listing Secrets: %w", err)
	}

	o.Secrets = sets.New[string]()
	for i := range list.Items {
		o.Secrets.Insert(nameOf(&list.Items[i]))
	}
	return nil
}

// addDocument decodes a JSON manifest into the field of o for its type, which meta gives. Kinds without their own
// field go to o.Others.
func (o *Objects) addDocument(document []byte, meta metav1.TypeMeta) error {
	switch meta.APIVersion + " " + meta.Kind {
	case "networking.k8s.io/v1 Ingress":
		return appendObject(&o.Ingresses, document)
	case "networking.k8s.io/v1 IngressClass":
		return appendObject(&o.IngressClasses, document)
	case ingressv1.GroupVersion.String() + " " + ingressv1.Kind:
		return appendObject(&o.IngressClassParameters, document)
	case "v1 Service":
		return appendObject(&o.Services, document)
	case "v1 Pod":
		return appendObject(&o.Pods, document)
	case "v1 ConfigMap":
		return appendObject(&o.ConfigMaps, document)
	case "apps/v1 Deployment":
		return appendObject(&o.Deployments, document)
	case "apps/v1 DaemonSet":
		return appendObject(&o.DaemonSets, document)
	}
	return appendObject(&o.Others, document)
}

// objectPointer is a pointer to the API type T.
type objectPointer[T any] interface {
	*T
	metav1.Object
}

// appendObject decodes a JSON manifest and appends it to list. An object without a namespace is put into "default".
func appendObject[T any, P objectPointer[T]](list *[]T, document []byte) error {
	var value T
	if err := json.Unmarshal(document, &value); err != nil {
		return err
	}

	object := P(&value)
	if object.GetNamespace() == "" {
		object.SetNamespace(metav1.NamespaceDefault)
	}
	*list = append(*list, value)
	return nil
}
