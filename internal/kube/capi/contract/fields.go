package contract

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/capi/endpoint"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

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

// KubeadmEndpoint returns the endpoint in the kubeadm configuration of a control plane object, which takes
// precedence over the Cluster's on the Machines. It returns the zero value if there is none. The object may be nil.
func KubeadmEndpoint(controlPlane *unstructured.Unstructured) endpoint.HostPort {
	if controlPlane == nil {
		return endpoint.HostPort{}
	}
	value, _, _ := unstructured.NestedString(controlPlane.Object, "spec", "kubeadmConfigSpec", "clusterConfiguration", "controlPlaneEndpoint")
	if value == "" {
		return endpoint.HostPort{}
	}
	if parsed, err := endpoint.Parse(value); err == nil {
		return parsed
	}
	return endpoint.HostPort{Host: value, Port: BindPort(controlPlane)}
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

// EndpointPort returns the port for the load balancer of a Cluster that has no endpoint yet, or 0 if the
// Cluster names none. Infrastructure providers read it from spec.clusterNetwork.apiServerPort. Although Cluster API
// describes that field as the port that API servers bind, the control plane providers ignore it: see BindPort.
func EndpointPort(cluster *unstructured.Unstructured) int32 {
	return portAt(cluster, "spec.clusterNetwork.apiServerPort")
}

// BindPort returns the port on which the API servers of a control plane object listen. The object
// may be nil.
func BindPort(controlPlane *unstructured.Unstructured) int32 {
	if controlPlane == nil {
		return endpoint.DefaultPort
	}
	switch controlPlane.GetKind() {
	case "KubeadmControlPlane":
		return bindPortAt(controlPlane, "spec.kubeadmConfigSpec.initConfiguration.localAPIEndpoint.bindPort")
	case "KThreesControlPlane":
		return bindPortAt(controlPlane, "spec.kthreesConfigSpec.serverConfig.httpsListenPort")
	case "K0sControlPlane":
		return bindPortAt(controlPlane, "spec.k0sConfigSpec.k0s.spec.api.port")
	}
	return endpoint.DefaultPort
}

// JoinBindPort is like BindPort for the Machines after the first. Only kubeadm configures them separately.
func JoinBindPort(controlPlane *unstructured.Unstructured) int32 {
	if controlPlane == nil || controlPlane.GetKind() != "KubeadmControlPlane" {
		return BindPort(controlPlane)
	}
	return bindPortAt(controlPlane, "spec.kubeadmConfigSpec.joinConfiguration.controlPlane.localAPIEndpoint.bindPort")
}

func bindPortAt(o *unstructured.Unstructured, path string) int32 {
	return cmp.Or(portAt(o, path), endpoint.DefaultPort)
}

// portAt returns the port in a field, which is a number or a string. It returns 0 if the field is not
// set or is invalid.
func portAt(o *unstructured.Unstructured, path string) int32 {
	value, _, _ := unstructured.NestedFieldNoCopy(o.Object, strings.Split(path, ".")...)
	port, err := strconv.ParseUint(fmt.Sprint(value), 10, 16)
	if err != nil {
		return 0
	}
	return int32(port)
}

// ControlPlaneInitialized reports whether a Cluster's first API server has started.
func ControlPlaneInitialized(cluster *unstructured.Unstructured) bool {
	return isTrue(cluster, "status", "initialization", "controlPlaneInitialized") || // v1beta2
		isTrue(cluster, "status", "controlPlaneReady") // v1beta1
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
