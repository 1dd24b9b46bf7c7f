package elb

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"fairlead.dev/fairlead/providers/aws/api"
	"fairlead.dev/fairlead/sdk/provider"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

var awsClusterKind = schema.GroupKind{Group: api.GroupVersion.Group, Kind: "AWSCluster"}

// awsCluster holds the fields that the provider reads from an AWSCluster of Cluster API Provider AWS.
type awsCluster struct {
	// name is empty if the load balancer's Cluster does not refer to an AWSCluster.
	name string
	Spec struct {
		Region  string `json:"region"`
		Network struct {
			Subnets []struct {
				ID               string `json:"id"`
				ResourceID       string `json:"resourceID"`
				AvailabilityZone string `json:"availabilityZone"`
				ZoneType         string `json:"zoneType"`
				IsPublic         bool   `json:"isPublic"`
			} `json:"subnets"`
		} `json:"network"`
	} `json:"spec"`
	Status struct {
		Network struct {
			SecurityGroups map[string]struct {
				ID string `json:"id"`
			} `json:"securityGroups"`
		} `json:"networkStatus"`
	} `json:"status"`
}

// awsCluster reads the Cluster's AWSCluster. Its spec and status are empty if there is none.
func (r *request) awsCluster(ctx context.Context) (c awsCluster, err error) {
	if ref := r.InfraCluster; ref != nil && ref.APIGroup == awsClusterKind.Group && ref.Kind == awsClusterKind.Kind {
		_, err = r.config.read(ctx, ref.Kind, client.ObjectKey{Namespace: r.Object.GetNamespace(), Name: ref.Name}, &c)
		c.name = ref.Name
	}
	return c, err
}

// read decodes an object of Cluster API Provider AWS. It returns false if the object or its CRD
// does not exist.
func (c Config) read(ctx context.Context, kind string, key client.ObjectKey, into any) (bool, error) {
	u := &unstructured.Unstructured{}
	mapping, err := c.Mapper.RESTMapping(schema.GroupKind{Group: awsClusterKind.Group, Kind: kind})
	if err == nil {
		u.SetGroupVersionKind(mapping.GroupVersionKind)
		err = c.Reader.Get(ctx, key, u)
	}
	if err == nil {
		data, _ := u.MarshalJSON() // The object was just decoded from JSON.
		err = json.Unmarshal(data, into)
	}
	if client.IgnoreNotFound(err) != nil && !meta.IsNoMatchError(err) {
		return false, fmt.Errorf("reading %s %s: %w", kind, key.Name, err)
	}
	return err == nil, nil
}

// network holds the IDs of a load balancer's subnets and security groups.
type network struct {
	subnets, securityGroups []string
	// cluster names the AWSCluster that provides the defaults, if any.
	cluster string
}

// withDefaults takes the subnets and security groups that the user did not set from the cluster's AWSCluster: the
// security group for the API load balancer, and the first subnet of each zone that fits the scheme.
func (n network) withDefaults(c awsCluster, scheme string) network {
	n.cluster = c.name
	if id := c.Status.Network.SecurityGroups["apiserver-lb"].ID; id != "" && len(n.securityGroups) == 0 {
		n.securityGroups = []string{id}
	}
	if len(n.subnets) > 0 {
		return n
	}
	zones := map[string]bool{}
	for _, s := range c.Spec.Network.Subnets {
		// A managed subnet has a name in id, and gets its resourceID when it is created.
		id := cmp.Or(s.ResourceID, s.ID)
		regular := s.ZoneType == "" || s.ZoneType == "availability-zone"
		if strings.HasPrefix(id, "subnet-") && regular && s.IsPublic == (scheme == api.SchemeInternetFacing) && !zones[s.AvailabilityZone] {
			zones[s.AvailabilityZone] = true
			n.subnets = append(n.subnets, id)
		}
	}
	return n
}

// missing returns the error for a field that has neither a value nor a default.
func (n network) missing(field, resource string) error {
	if n.cluster != "" {
		return fmt.Errorf("AWSCluster %s has no %s yet; wait for its network, or set %s", n.cluster, resource, field)
	}
	return provider.Terminal("%s is required because the LoadBalancer does not belong to a Cluster with an AWSCluster", field)
}
