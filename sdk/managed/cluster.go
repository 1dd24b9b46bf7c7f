package managed

import (
	"context"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Annotations defined by Cluster API.
const (
	// PausedAnnotation pauses the reconciliation of a Cluster or one of its objects.
	PausedAnnotation = clusterv1.PausedAnnotation
	// MoveAnnotation marks an object that "clusterctl move" deletes after copying it to another
	// management cluster.
	MoveAnnotation = clusterv1.MoveAnnotation
)

// ClusterKind is the group and kind of a Cluster API Cluster.
var ClusterKind = schema.GroupKind{Group: clusterv1.GroupVersion.Group, Kind: "Cluster"}

// Cluster is a read-only view of a Cluster API Cluster in the API server's preferred version.
type Cluster struct{ object *unstructured.Unstructured }

// OwnerCluster returns the Cluster that owns o. It returns nil if Cluster API has not set the owner
// reference yet, or if no Cluster with the owner's UID exists. Pass an uncached reader, so that
// stale data cannot trigger changes in the cloud.
func OwnerCluster(ctx context.Context, reader client.Reader, mapper meta.RESTMapper, o client.Object) (*Cluster, error) {
	ref := contract.OwnerClusterRef(o)
	if ref == nil {
		return nil, nil
	}
	// Fail if API discovery lacks the Cluster kind. Otherwise a paused Cluster could be reported as
	// missing, and the caller would ignore the pause.
	if _, err := mapper.RESTMapping(ClusterKind); err != nil {
		return nil, fmt.Errorf("looking up the Cluster kind in API discovery: %w", err)
	}
	u, err := contract.Read(ctx, reader, mapper, ClusterKind, o.GetNamespace(), ref.Name)
	if u == nil || u.GetUID() != ref.UID {
		return nil, err
	}
	return &Cluster{u}, nil
}

// IsOwnedBy reports whether the named Cluster owns o. It is useful for mapping Cluster events to
// objects.
func IsOwnedBy(o client.Object, cluster string) bool {
	ref := contract.OwnerClusterRef(o)
	return ref != nil && ref.Name == cluster
}

// Name returns the name of the Cluster.
func (c *Cluster) Name() string { return c.object.GetName() }

// PauseMessage returns a sentence that explains why o must not be reconciled: it or its Cluster is
// paused or being moved to another management cluster. Otherwise it returns "". cluster may be nil.
func PauseMessage(o client.Object, cluster *Cluster) string {
	if cluster == nil {
		return contract.PauseMessage(nil, o)
	}
	return contract.PauseMessage(cluster.object, o)
}

// InfrastructureProvisioned reports whether the Cluster's infrastructure is provisioned. It returns
// true if the Cluster has no infrastructureRef.
func (c *Cluster) InfrastructureProvisioned() bool {
	return contract.InfrastructureProvisioned(c.object)
}

// Endpoint returns the Cluster's control plane endpoint, or false if the host or port is not set.
func (c *Cluster) Endpoint() (clusterv1.Endpoint, bool) {
	if e := contract.ValidEndpoint(c.object); e.Host != "" && e.Port != 0 {
		return e, true
	}
	return clusterv1.Endpoint{}, false
}
