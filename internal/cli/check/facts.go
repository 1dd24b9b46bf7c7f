package check

import (
	"time"

	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/model/tenancy"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Facts is the cluster state that Diagnose evaluates.
type Facts struct {
	// Objects is nil if the collection ended early.
	*inspect.Objects
	Server Server
	// OwnEndpoint is set if the hub's API server is reached through the hub's own proxies.
	OwnEndpoint *install.OwnEndpointError
	// Installed records whether each of Fairlead's CRDs and RBAC objects is installed in the hub.
	Installed   []Installed
	Permissions []Permissions
	// AgentLeases is keyed by hub namespace. It is nil if listing Leases is forbidden.
	AgentLeases map[string]AgentLease
	// OptIns lists the opt-ins that are not part of Fairlead's own objects.
	OptIns []OptIn
	// HubNetworks is empty if reading Nodes or the Service network is forbidden.
	HubNetworks tenancy.HubNetworks
	// EnvoyMemory is the memory limit of the hub's Envoy DaemonSet in bytes, or 0 if it is unknown.
	EnvoyMemory int64
	// EnvoyUpdating is true while that DaemonSet has Pods left to replace.
	EnvoyUpdating bool
	// Version is the version of the CLI.
	Version string
	// Cluster describes a tenant cluster. It is nil if none was checked.
	Cluster *ClusterFacts
}

// ClusterFacts describes a tenant cluster.
type ClusterFacts struct {
	// Tenant is the name of the Tenant that the cluster is expected to be bound to, or "" for any.
	Tenant      string
	UID         string
	Server      Server
	Installed   []Installed
	Permissions []Permissions
	// GatewayAPI is empty if the user cannot read CRDs, which GatewayAPIForbidden records.
	GatewayAPI          gatewayapi.Installation
	GatewayAPIForbidden bool
	// Management describes the Cluster API management cluster. It is nil unless `fairlead check` ran
	// with --management.
	Management *ManagementFacts
}

// ManagementFacts describes the additional prerequisites of an agent that runs with --management.
type ManagementFacts struct {
	Installed   []Installed
	Permissions []Permissions
	// HubUID is the UID of the hub's kube-system namespace, or empty if reading it is forbidden.
	HubUID string
	// MissingKinds lists the Cluster API kinds that are not installed.
	MissingKinds []string
	// Manager describes the leading manager in this cluster, if any. Forbidden is true if the user
	// cannot read the manager's Lease.
	Manager   string
	Forbidden bool
}

// Server is an API server's version.
type Server struct {
	Version string
	// ResourceVersions holds sample resource versions from the API server, oldest first. They are
	// used to check that the server's resource versions are increasing integers, as Fairlead
	// requires.
	ResourceVersions []string
}

// AgentLease holds the renewal time and annotations of an agent's Lease.
type AgentLease struct {
	// Timeout is how long after RenewTime the agent counts as connected.
	Timeout         metav1.Duration
	RenewTime       time.Time
	RejectedCluster string
	// TokenExpires is in RFC 3339 format, or empty if the agent does not renew a token.
	TokenExpires string
}

// Installed records whether one of Fairlead's CRDs or RBAC objects is installed in a cluster.
type Installed struct {
	// Area is the section of the check command's output, such as "crds".
	Area, Kind, Name string
	State            InstalledState
}

// InstalledState is the result of comparing an embedded manifest with a cluster.
type InstalledState string

const (
	// InstalledSame means that the object matches the manifest.
	InstalledSame InstalledState = "Same"
	// InstalledPresent means that the object exists, but the user lacks permission for the dry-run
	// apply that compares it with the manifest.
	InstalledPresent InstalledState = "Present"
	// InstalledDifferent means that the object differs from the manifest.
	InstalledDifferent InstalledState = "Different"
	// InstalledMissing means that the object does not exist.
	InstalledMissing InstalledState = "Missing"
	// InstalledUnserved means that the API server does not serve the object's kind.
	InstalledUnserved InstalledState = "Unserved"
	// InstalledForbidden means that the user cannot read the object.
	InstalledForbidden InstalledState = "Forbidden"
)

// Permissions is the result of checking one identity's RBAC permissions.
type Permissions struct {
	Area     string
	Identity string
	// Missing lists the denied permissions, such as "get namespaces".
	Missing []string
	// Fix explains how to grant the permissions.
	Fix string
	// Forbidden is true if the user cannot create SubjectAccessReviews.
	Forbidden bool
}
