package managed

import (
	"context"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/capi/contract"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Annotations of Cluster API.
const (
	// PausedAnnotation on a Cluster or what is its: nobody changes anything.
	PausedAnnotation = clusterv1.PausedAnnotation
	// MoveAnnotation on what is deleted from this hub alone, because another one has it now.
	MoveAnnotation = clusterv1.MoveAnnotation
)

// ClusterKind is Cluster API's kind of Clusters.
var ClusterKind = schema.GroupKind{Group: clusterv1.GroupVersion.Group, Kind: "Cluster"}

// Cluster is one of Cluster API, in version v1beta2 or v1beta1.
type Cluster struct{ object *unstructured.Unstructured }

// Of reads the Cluster that owns an object, with a reader of the API server itself: what is decided by it is done outside. nil: no
// Cluster owns the object yet, or one that is no more, whatever has its name now. Cluster API makes a Cluster the owner of what
// it refers to.
func Of(ctx context.Context, reader client.Reader, kinds meta.RESTMapper, o client.Object) (*Cluster, error) {
	u, err := contract.Of(ctx, reader, kinds, o)
	if u == nil {
		return nil, err
	}
	return &Cluster{u}, nil
}

// IsOwnedBy says whether the Cluster of a name owns an object, for who maps Clusters to what is theirs.
func IsOwnedBy(o client.Object, cluster string) bool {
	ref := contract.OwnerOf(o)
	return ref != nil && ref.Name == cluster
}

// Name of the Cluster.
func (c *Cluster) Name() string { return c.object.GetName() }

// Holds says, in a sentence, why nothing may be done for an object; "": it may. The object or its Cluster is paused, or moves to
// another hub. cluster may be nil.
func Holds(o client.Object, cluster *Cluster) string {
	if cluster == nil {
		return contract.PauseMessage(nil, o)
	}
	return contract.PauseMessage(cluster.object, o)
}

// InfrastructureProvisioned says that the Cluster's infrastructure is there. A Cluster without an infrastructureRef waits for none.
func (c *Cluster) InfrastructureProvisioned() bool {
	return contract.InfrastructureProvisioned(c.object)
}

// Endpoint is the Cluster's, by whomever; false: it has none yet, or not all of one.
func (c *Cluster) Endpoint() (clusterv1.Endpoint, bool) {
	if e := contract.ValidEndpoint(c.object); e.Host != "" && e.Port != 0 {
		return e, true
	}
	return clusterv1.Endpoint{}, false
}
