package replace

// The manager joins a Cluster API Cluster that has the join label, reinstalls its agent, and deletes its Tenant with
// it. The Tenant's origin annotation names that Cluster, so the move changes it together with the binding.

import (
	"context"
	"fmt"
	"net/url"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	capiendpoint "fairlead.dev/fairlead/internal/model/capi/endpoint"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const kindCluster = string(v1alpha1.OriginCluster)

// findNewCluster sets c.newClusterObject for a Tenant that the manager joined. Without --to-cluster, that is the
// Cluster whose control plane endpoint the new cluster's kubeconfig has. It does not trust what a cluster says about
// itself, because the deletion of that Cluster will delete the Tenant.
func (c *command) findNewCluster(ctx context.Context) error {
	origin := v1alpha1.OriginOf(c.hub.tenant)
	switch {
	case origin.Kind != v1alpha1.OriginCluster && c.ToCluster.Name != "":
		return fmt.Errorf("the manager did not join Tenant %s, so omit --to-cluster", c.Tenant)
	case origin.Kind != v1alpha1.OriginCluster:
		return nil
	case c.isBound() && recordOf(c.hub.tenant) != nil:
		c.newClusterObject = origin.Key()
		return nil
	}

	clusters, err := c.listClusters(ctx)
	if err != nil {
		return err
	}
	var found []types.NamespacedName
	for i := range clusters {
		key := client.ObjectKeyFromObject(&clusters[i])
		if key == c.ToCluster || c.ToCluster.Name == "" && hasServer(&clusters[i], c.To.Config.Host) {
			found = append(found, key)
		}
	}

	switch {
	case len(found) == 1:
		c.newClusterObject = found[0]
	case c.ToCluster.Name != "":
		return fmt.Errorf("the hub has no Cluster %s; check --to-cluster", c.ToCluster)
	default:
		c.result.Blockers = append(c.result.Blockers, fmt.Sprintf("No single Cluster has the control plane endpoint %s, "+
			"so the manager would not upgrade the agent or delete the Tenant any more. Name the new Cluster with --to-cluster.", c.To.Config.Host))
	}
	return nil
}

func (c *command) listClusters(ctx context.Context) ([]unstructured.Unstructured, error) {
	kind, err := contract.ServedKind(c.Hub.RESTMapper(), kindCluster)
	if err != nil {
		return nil, fmt.Errorf("finding the new Cluster: %w", err)
	}
	list := &unstructured.UnstructuredList{}
	list.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
	if err := c.Hub.List(ctx, list); err != nil {
		return nil, fmt.Errorf("listing Clusters: %w", err)
	}
	return list.Items, nil
}

// hasServer reports whether the URL server leads to the control plane endpoint of a Cluster.
func hasServer(cluster *unstructured.Unstructured, server string) bool {
	parsed, err := url.Parse(server)
	if err != nil {
		return false
	}
	host := parsed.Host
	if parsed.Port() == "" {
		host += ":443"
	}
	address, err := capiendpoint.Parse(host)
	return err == nil && contract.Endpoint(cluster).Equivalent(address)
}

// releaseOldCluster keeps the manager from acting on the join label of the Tenant's Cluster. The label itself stays,
// because a GitOps tool would restore it.
func (c *command) releaseOldCluster(ctx context.Context) error {
	origin := v1alpha1.OriginOf(c.hub.tenant)
	if origin.Kind != v1alpha1.OriginCluster || origin.Key() == c.newClusterObject {
		return nil
	}
	return c.patchCluster(ctx, origin.Key(), fmt.Sprintf(`{"annotations":{%q:"true"}}`, v1alpha1.AnnotationReplaced))
}

// setOrigin makes t belong to the new Cluster, or to none if that is unknown.
func (c *command) setOrigin(t *v1alpha1.Tenant) {
	switch {
	case v1alpha1.OriginOf(t).Kind != v1alpha1.OriginCluster:
	case c.newClusterObject.Name == "":
		delete(t.Annotations, v1alpha1.AnnotationOrigin)
	default:
		t.Annotations[v1alpha1.AnnotationOrigin] = v1alpha1.NewOrigin(v1alpha1.OriginCluster, c.newClusterObject).String()
	}
}

// adoptNewCluster lets the manager upgrade the new cluster's agent, and delete the Tenant with its Cluster.
func (c *command) adoptNewCluster(ctx context.Context) error {
	if c.newClusterObject.Name == "" {
		return nil
	}
	metadata := fmt.Sprintf(`{"labels":{%q:"true"},"annotations":{%q:null}}`, v1alpha1.LabelJoin, v1alpha1.AnnotationReplaced)
	return c.patchCluster(ctx, c.newClusterObject, metadata)
}

// patchCluster merges the JSON object metadata into that of a Cluster, unless the Cluster is gone.
func (c *command) patchCluster(ctx context.Context, key types.NamespacedName, metadata string) error {
	cluster, err := contract.GetCluster(ctx, c.Hub, c.Hub.RESTMapper(), key)
	if err == nil && cluster != nil {
		err = c.Hub.Patch(ctx, cluster, client.RawPatch(types.MergePatchType, []byte(`{"metadata":`+metadata+`}`)))
	}
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("updating Cluster %s: %w", key, err)
	}
	return nil
}
