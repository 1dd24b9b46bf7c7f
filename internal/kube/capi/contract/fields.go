package contract

import (
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/capi/endpoint"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// DefaultAPIServerPort is the API server port of a Cluster that does not specify one.
const DefaultAPIServerPort = 6443

// IsMoving reports whether clusterctl is moving the object to another management cluster.
func IsMoving(o metav1.Object) bool {
	_, ok := o.GetAnnotations()[clusterv1.MoveAnnotation]
	return ok
}

// IsDeletingOrMoving reports whether the object is being deleted, or moved by clusterctl move.
func IsDeletingOrMoving(o metav1.Object) bool { return o.GetDeletionTimestamp() != nil || IsMoving(o) }

// HasPausedAnnotation reports whether the object has Cluster API's paused annotation.
func HasPausedAnnotation(o metav1.Object) bool {
	_, ok := o.GetAnnotations()[clusterv1.PausedAnnotation]
	return ok
}

// IsPaused reports whether the object is paused by annotation or, for a Cluster, by spec.paused.
// A malformed spec.paused counts as true.
func IsPaused(o metav1.Object) bool {
	cluster, ok := o.(*unstructured.Unstructured)
	return HasPausedAnnotation(o) || ok && specPaused(cluster)
}

func specPaused(cluster *unstructured.Unstructured) bool {
	paused, _, err := unstructured.NestedBool(cluster.Object, "spec", "paused")
	return paused || err != nil
}

// PauseMessage returns a sentence that names the object or Cluster that is paused or being moved,
// or "" if there is none. The cluster may be nil.
func PauseMessage(cluster *unstructured.Unstructured, objects ...metav1.Object) string {
	if cluster != nil {
		if specPaused(cluster) {
			return fmt.Sprintf("Cluster %s is paused by spec.paused.", cluster.GetName())
		}
		objects = append(slices.Clip(objects), cluster)
	}
	for _, o := range objects {
		for _, key := range []string{clusterv1.PausedAnnotation, clusterv1.MoveAnnotation} {
			if _, ok := o.GetAnnotations()[key]; ok {
				return fmt.Sprintf("%s has the annotation %s.", o.GetName(), key)
			}
		}
	}
	return ""
}

// Endpoint returns spec.controlPlaneEndpoint of a Cluster, InfraCluster or control plane object.
// The object may be nil.
func Endpoint(o *unstructured.Unstructured) endpoint.HostPort {
	if o == nil {
		return endpoint.HostPort{}
	}
	host, _, errHost := unstructured.NestedString(o.Object, "spec", "controlPlaneEndpoint", "host")
	port, _, errPort := unstructured.NestedInt64(o.Object, "spec", "controlPlaneEndpoint", "port")
	if errHost != nil || errPort != nil || int64(int32(port)) != port {
		return endpoint.HostPort{}
	}
	return endpoint.HostPort{Host: host, Port: int32(port)}
}

// ValidEndpoint is like Endpoint, but returns the zero value if the port is out of range.
func ValidEndpoint(o *unstructured.Unstructured) clusterv1.Endpoint {
	if e := Endpoint(o); e.Port >= 0 && e.Port <= 65535 {
		return clusterv1.Endpoint{Host: e.Host, Port: e.Port}
	}
	return clusterv1.Endpoint{}
}

// SetEndpoint sets spec.controlPlaneEndpoint.
func SetEndpoint(o *unstructured.Unstructured, e endpoint.HostPort) error {
	return unstructured.SetNestedMap(o.Object, map[string]any{"host": e.Host, "port": int64(e.Port)}, "spec", "controlPlaneEndpoint")
}

// APIServerPort returns the port on which the API servers of a Cluster listen.
func APIServerPort(cluster *unstructured.Unstructured) int32 {
	if n, _, err := unstructured.NestedInt64(cluster.Object, "spec", "clusterNetwork", "apiServerPort"); err == nil && n > 0 && n <= 65535 {
		return int32(n)
	}
	return DefaultAPIServerPort
}

// InfrastructureProvisioned reports whether a Cluster's infrastructure is ready. It is true for a
// Cluster without spec.infrastructureRef.
func InfrastructureProvisioned(cluster *unstructured.Unstructured) bool {
	ref, _, err := unstructured.NestedMap(cluster.Object, "spec", "infrastructureRef")
	return err == nil && len(ref) == 0 ||
		isTrue(cluster, "status", "initialization", "infrastructureProvisioned") || // v1beta2
		isTrue(cluster, "status", "infrastructureReady") // v1beta1
}

// IsExternallyManaged reports whether a service outside Cluster API, such as EKS, runs the control
// plane. It returns false if controlPlane is nil.
func IsExternallyManaged(controlPlane *unstructured.Unstructured) bool {
	return controlPlane != nil && isTrue(controlPlane, "status", "externalManagedControlPlane")
}

func isTrue(o *unstructured.Unstructured, path ...string) bool {
	value, _, err := unstructured.NestedBool(o.Object, path...)
	return err == nil && value
}
