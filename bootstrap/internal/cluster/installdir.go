package cluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

const recreate = `run "openshift-install create manifests" to write it again`

// infrastructure holds the fields of OpenShift's Infrastructure object that Load uses.
type infrastructure struct {
	Status struct {
		InfrastructureName, APIServerURL, APIServerInternalURI string
		// Platform is the only record of the platform in old releases.
		Platform       string
		PlatformStatus platformStatus
	}
}

// platformStatus merges the members of a union whose "type" field selects one member. It is the
// same for every platform, so that platforms this package does not know can be user-managed too.
type platformStatus struct {
	Type, Region, IPFamily, ProjectID                      string
	CloudName, ResourceGroupName, NetworkResourceGroupName string
	ServiceEndpoints                                       []struct{ Name, URL string }
	LoadBalancer                                           struct{ Type string }
}

// UnmarshalJSON flattens the member that "type" selects. For example, {"type": "AWS", "aws": {"region": "x"}} sets
// Type and Region.
func (p *platformStatus) UnmarshalJSON(data []byte) error {
	type fields platformStatus
	var members map[string]json.RawMessage
	if err := cmp.Or(json.Unmarshal(data, &members), json.Unmarshal(data, (*fields)(p))); err != nil {
		return err
	}
	if member, ok := members[strings.ToLower(p.Type)]; ok {
		return json.Unmarshal(member, (*fields)(p))
	}
	return nil
}

// installConfig holds the fields of OpenShift's install-config.yaml that Load uses.
type installConfig struct {
	Publish                    Publish
	OperatorPublishingStrategy struct{ APIServer Publish }
	Networking                 struct {
		MachineNetwork []struct{ CIDR string }
		MachineCIDR    string
	}
	Platform struct {
		AWS struct {
			Region string
			VPC    struct {
				Subnets []struct {
					ID    string
					Roles []struct{ Type string }
				}
			}
		}
		Azure struct {
			Region, VirtualNetwork, ControlPlaneSubnet, OutboundType string
			Subnets                                                  []struct{ Name, Role string }
		}
		GCP struct{ Region, ProjectID, NetworkProjectID, ControlPlaneSubnet string }
	}
}

// readInstallDir describes the cluster from the manifests that "openshift-install create manifests" wrote to dir,
// so that the user need not repeat them in flags. It fills only unset fields of c, so flags take precedence.
func (c *Cluster) readInstallDir(dir string) error {
	var infra infrastructure
	infraFile, err := readManifest(dir, "cluster-infrastructure-02-config.yml", &infra)
	if err != nil {
		return err
	}
	status, platform := infra.Status, infra.Status.PlatformStatus
	fill(&platform.Type, status.Platform)
	if status.InfrastructureName == "" || platform.Type == "" {
		return fmt.Errorf("%s lacks status.infrastructureName or status.platformStatus.type: %s", infraFile, recreate)
	}
	var configMap struct{ Data map[string]string }
	configFile, err := readManifest(dir, "cluster-config.yaml", &configMap)
	if err != nil {
		return err
	}
	var config *installConfig
	if err := yaml.Unmarshal([]byte(configMap.Data["install-config"]), &config); err != nil {
		return fmt.Errorf("%s: data.install-config is malformed: %w; %s", configFile, err, recreate)
	} else if config == nil {
		return fmt.Errorf("%s lacks data.install-config: %s", configFile, recreate)
	}
	publish, err := config.publish()
	if err != nil {
		return fmt.Errorf("%s: %w", configFile, err)
	}
	if len(c.Families) == 0 {
		if c.Families, err = config.families(platform.IPFamily); err != nil {
			return fmt.Errorf("%s: %w", configFile, err)
		}
	}

	if p := Platform(strings.ToLower(platform.Type)); controllers[p] != nil {
		fill(&c.Platform, p)
	}
	fill(&c.Platform, Generic)
	fill(&c.Profile, OpenShift)
	fill(&c.InfraID, status.InfrastructureName)
	fill(&c.Publish, publish)
	fill(&c.UserManaged, platform.LoadBalancer.Type == "UserManaged")
	fill(&c.APIName, hostname(status.APIServerURL))
	fill(&c.InternalAPIName, hostname(status.APIServerInternalURI))
	fill(&c.CredentialsFile, findManifest(dir, "99_cloud-creds-secret.yaml"))
	c.fillCloudSettings(platform, config)
	return nil
}

// fillCloudSettings copies the region, subnets and other cloud settings from OpenShift's manifests to the fields of
// c that no flag has set. The Infrastructure object's status takes precedence over the install config.
func (c *Cluster) fillCloudSettings(status platformStatus, config *installConfig) {
	aws, azure, gcp := config.Platform.AWS, config.Platform.Azure, config.Platform.GCP
	fill(&c.Region, status.Region, aws.Region, azure.Region, gcp.Region)
	for _, s := range azure.Subnets {
		if s.Role == "control-plane" {
			fill(&c.Subnet, s.Name)
		}
	}
	fill(&c.Subnet, azure.ControlPlaneSubnet, gcp.ControlPlaneSubnet)
	fill(&c.Azure.Cloud, status.CloudName)
	fill(&c.Azure.ResourceGroup, status.ResourceGroupName)
	fill(&c.Azure.NetworkResourceGroup, status.NetworkResourceGroupName)
	fill(&c.Azure.VirtualNetwork, azure.VirtualNetwork)
	fill(&c.Azure.OutboundType, azure.OutboundType)
	fill(&c.GCP.Project, status.ProjectID, gcp.ProjectID)
	fill(&c.GCP.NetworkProject, gcp.NetworkProjectID)
	for _, e := range status.ServiceEndpoints {
		if e.Name == "ec2" {
			fill(&c.AWS.EC2Endpoint, e.URL)
		}
	}
	byRole := map[string][]string{}
	for _, s := range aws.VPC.Subnets {
		for _, role := range s.Roles {
			byRole[role.Type] = append(byRole[role.Type], s.ID)
		}
	}
	if len(c.AWS.PublicSubnets) == 0 {
		c.AWS.PublicSubnets = byRole["ControlPlaneExternalLB"]
	}
	if len(c.AWS.PrivateSubnets) == 0 {
		c.AWS.PrivateSubnets = byRole["ControlPlaneInternalLB"]
	}
}

func (i *installConfig) publish() (Publish, error) {
	if i.Publish == "Mixed" {
		p := cmp.Or(i.OperatorPublishingStrategy.APIServer, External)
		return p, OneOf("operatorPublishingStrategy.apiserver", p, External, Internal)
	}
	p := cmp.Or(i.Publish, External)
	return p, OneOf("publish", p, External, Internal, "Mixed")
}

// families returns the cluster's IP families, with the primary one first. It uses ipFamily from OpenShift's
// Infrastructure object if it knows the value, and otherwise the CIDRs of the machine networks.
func (i *installConfig) families(ipFamily string) ([]corev1.IPFamily, error) {
	switch ipFamily {
	case "IPv4":
		return []corev1.IPFamily{corev1.IPv4Protocol}, nil
	case "DualStackIPv4Primary":
		return []corev1.IPFamily{corev1.IPv4Protocol, corev1.IPv6Protocol}, nil
	case "DualStackIPv6Primary":
		return []corev1.IPFamily{corev1.IPv6Protocol, corev1.IPv4Protocol}, nil
	}
	networks := i.Networking.MachineNetwork
	if len(networks) == 0 && i.Networking.MachineCIDR != "" {
		networks = []struct{ CIDR string }{{i.Networking.MachineCIDR}}
	}
	var out []corev1.IPFamily
	for _, n := range networks {
		prefix, err := netip.ParsePrefix(n.CIDR)
		if err != nil {
			return nil, fmt.Errorf("networking.machineNetwork has the invalid CIDR %q: correct it, or set --ip-families", n.CIDR)
		}
		if f := FamilyOf(prefix.Addr()); !slices.Contains(out, f) {
			out = append(out, f)
		}
	}
	return out, nil
}

// FamilyOf returns the family of a valid address.
func FamilyOf(ip netip.Addr) corev1.IPFamily {
	if ip.Is4() {
		return corev1.IPv4Protocol
	}
	return corev1.IPv6Protocol
}

func hostname(rawURL string) string {
	u, err := url.Parse(rawURL)
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// findManifest returns the path of a manifest with either YAML extension, or "" if there is none.
func findManifest(dir, name string) string {
	for _, subdir := range []string{"manifests", "openshift"} {
		for _, ext := range []string{".yaml", ".yml"} {
			path := filepath.Join(dir, subdir, strings.TrimSuffix(name, filepath.Ext(name))+ext)
			// The caller reports other errors when it reads the file.
			if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
				return path
			}
		}
	}
	return ""
}

// readManifest decodes a manifest that the OpenShift installer wrote to dir. It returns the file's path, so
// that the caller can name it in errors about the content.
func readManifest(dir, name string, into any) (path string, err error) {
	path = findManifest(dir, name)
	if path == "" {
		return "", fmt.Errorf(`%s does not exist: set --install-dir to the output of "openshift-install create manifests"; "create ignition-configs" removes these files`,
			filepath.Join(dir, "manifests", name))
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	if err := yaml.Unmarshal(data, into); err != nil {
		return "", fmt.Errorf("%s is malformed: %w; %s", path, err, recreate)
	}
	return path, nil
}

// Credentials reads the data of the credentials Secret, which must have the required keys. It
// returns nil if there is no such file, and the caller then uses the cloud SDK's defaults.
func (c *Cluster) Credentials(required ...string) (map[string]string, error) {
	if c.CredentialsFile == "" {
		return nil, nil
	}
	data, err := os.ReadFile(c.CredentialsFile)
	if err != nil {
		return nil, err
	}
	const fix = "correct the file, or remove it to use the credentials of the environment"
	var secret corev1.Secret
	if yaml.Unmarshal(data, &secret) != nil {
		// The parser's error can quote the file.
		return nil, fmt.Errorf("%s is not a Secret with base64 data: %s", c.CredentialsFile, fix)
	}
	out := map[string]string{}
	for key, value := range secret.Data {
		out[key] = string(value)
	}
	maps.Copy(out, secret.StringData)
	for _, key := range required {
		if out[key] == "" {
			return nil, fmt.Errorf("%s lacks data.%s: %s", c.CredentialsFile, key, fix)
		}
	}
	return out, nil
}
