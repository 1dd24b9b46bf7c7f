// Package cluster describes the cluster that is being installed. All commands share this
// description, which comes from flags and from an OpenShift install directory.
//
// Start at Load.
package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

// Profile is the Kubernetes distribution. It determines namespaces and Pod labels.
type Profile string

const (
	OpenShift Profile = "openshift"
	Kubeadm   Profile = "kubeadm"
)

// Platform is the infrastructure that provides the addresses.
type Platform string

const (
	AWS     Platform = "aws"
	Azure   Platform = "azure"
	GCP     Platform = "gcp"
	Generic Platform = "generic"
)

// Controller is the program that creates load balancers for Services.
type Controller string

const (
	CloudController Controller = "cloud-controller-manager"
	AWSLBController Controller = "aws-load-balancer-controller"
	Fairlead        Controller = "fairlead"
	MetalLB         Controller = "metallb"
)

// Publish says whether the API has a public address in addition to the private one.
type Publish string

const (
	External Publish = "External"
	Internal Publish = "Internal"
)

// controllers lists the controllers of each platform. The first is the default.
var controllers = map[Platform][]Controller{
	AWS:     {CloudController, AWSLBController},
	Azure:   {CloudController},
	GCP:     {CloudController},
	Generic: {Fairlead, MetalLB},
}

// Cluster is the description of a cluster. It holds no credentials.
type Cluster struct {
	Profile    Profile
	Platform   Platform
	Controller Controller
	// InfraID is the prefix of the names of cloud resources.
	InfraID string
	Publish Publish
	// Families has one or two entries. The primary family is first.
	Families []corev1.IPFamily
	// UserManaged is true if the user provides the load balancers instead of Services.
	UserManaged bool
	APIPort     int32
	// APIName and InternalAPIName are the API's DNS names. They are empty if unknown.
	APIName, InternalAPIName string
	// CredentialsFile is the path of the Secret with the cloud credentials, if there is one.
	CredentialsFile string

	Region string
	// Subnet is the Azure or GCP subnet of the private addresses.
	Subnet string
	AWS    AWSSettings
	Azure  AzureSettings
	GCP    GCPSettings
}

// AWSSettings locates a cluster on AWS. Without subnet IDs, the subnets are found by their tags.
type AWSSettings struct {
	PublicSubnets, PrivateSubnets []string
	EC2Endpoint                   string
}

// AzureSettings locates a cluster on Azure.
type AzureSettings struct {
	Cloud, Subscription, ResourceGroup   string
	NetworkResourceGroup, VirtualNetwork string
	OutboundType                         string
}

// GCPSettings locates a cluster on GCP. NetworkProject is the host project of a Shared VPC.
type GCPSettings struct {
	Project, NetworkProject string
}

// Load returns a valid description. Each field comes from flags if it is set there, otherwise from
// the install directory, otherwise from a default. installDir can be empty.
func Load(installDir string, flags Cluster) (*Cluster, error) {
	c := &flags
	if installDir != "" {
		if c.Profile == Kubeadm {
			return nil, errors.New("the kubeadm profile has no install directory: remove --install-dir and describe the cluster with flags")
		}
		if err := c.readInstallDir(installDir); err != nil {
			return nil, err
		}
	}
	c.setDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	return c, nil
}

// ForCloud returns c without its credentials file, unless that file is for platform. A
// cluster's DNS zone can be in another cloud.
func (c *Cluster) ForCloud(platform Platform) *Cluster {
	out := *c
	if c.Platform != platform {
		out.CredentialsFile = ""
	}
	return &out
}

// fill sets an unset field to the first value that is not zero.
func fill[T comparable](field *T, values ...T) { *field = cmp.Or(*field, cmp.Or(values...)) }

// setDefaults fills the fields that neither the flags of fairlead-bootstrap nor the install directory have set.
func (c *Cluster) setDefaults() {
	fill(&c.Profile, Kubeadm)
	fill(&c.Publish, External)
	fill(&c.APIPort, 6443)
	if list := controllers[c.Platform]; list != nil {
		fill(&c.Controller, list[0])
	}
	if len(c.Families) == 0 {
		c.Families = []corev1.IPFamily{corev1.IPv4Protocol}
	}
	// These are the names that the OpenShift installer gives to the resources it creates.
	fill(&c.Subnet, c.InfraID+"-master-subnet")
	fill(&c.Azure.Cloud, "AzurePublicCloud")
	fill(&c.Azure.ResourceGroup, c.InfraID+"-rg")
	fill(&c.Azure.NetworkResourceGroup, c.Azure.ResourceGroup)
	fill(&c.Azure.VirtualNetwork, c.InfraID+"-vnet")
	fill(&c.GCP.NetworkProject, c.GCP.Project)
}

// validate rejects invalid settings before any command acts on them. That includes IP families that the cloud's
// load balancer or Service controller does not support.
func (c *Cluster) validate() error {
	if c.Platform == "" {
		return errors.New("no cluster is described: set --install-dir for OpenShift, or --platform for kubeadm")
	}
	if err := cmp.Or(
		OneOf("--profile", c.Profile, OpenShift, Kubeadm),
		OneOf("--platform", c.Platform, AWS, Azure, GCP, Generic),
		OneOf("--controller", c.Controller, controllers[c.Platform]...),
		OneOf("--publish", c.Publish, External, Internal),
	); err != nil {
		return err
	}
	for i, f := range c.Families {
		if err := OneOf("--ip-families", f, corev1.IPv4Protocol, corev1.IPv6Protocol); err != nil {
			return err
		}
		if slices.Contains(c.Families[:i], f) {
			return fmt.Errorf("--ip-families lists %s twice: list each family once", f)
		}
	}
	if c.APIPort < 1 || c.APIPort > 65535 {
		return fmt.Errorf("--api-port is %d: use a port from 1 to 65535", c.APIPort)
	}
	if c.Platform == Generic {
		return nil
	}
	// GCP limits names to 63 characters, and the longest suffix has 18.
	if len(c.InfraID) > 45 || len(validation.IsDNS1123Label(c.InfraID)) > 0 {
		return fmt.Errorf("the infrastructure ID %q is invalid: set --infra-id to at most 45 lowercase letters, digits and hyphens", c.InfraID)
	}
	ipv4, ipv6 := slices.Contains(c.Families, corev1.IPv4Protocol), slices.Contains(c.Families, corev1.IPv6Protocol)
	switch {
	case c.UserManaged:
		return nil
	case c.Platform == GCP && ipv6:
		return errors.New("the cluster uses IPv6, which GCP's cloud controller manager does not support: set --ip-families IPv4, or --user-managed")
	case c.Platform == AWS && !ipv4:
		return errors.New("the cluster uses only IPv6, but an AWS Network Load Balancer needs IPv4: use a dual-stack cluster, or set --user-managed")
	case c.Platform == AWS && ipv6 && c.Controller == CloudController:
		return fmt.Errorf("the cluster uses IPv6, which AWS's cloud controller manager does not support: set --controller %s, or --ip-families IPv4", AWSLBController)
	}
	return nil
}

// OneOf returns an error that names the setting unless value is one of the allowed values.
func OneOf[T ~string](setting string, value T, allowed ...T) error {
	if slices.Contains(allowed, value) {
		return nil
	}
	return fmt.Errorf("%s is %q: use one of %q", setting, value, allowed)
}
