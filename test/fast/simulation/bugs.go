package simulation

// Bug is a defect that a test injects to verify that the invariant checks detect it.
type Bug string

// The bugs that can be injected. FAIRLEAD_SIM_BUG selects one by its value.
const (
	None Bug = ""

	// Bugs in the proxy.
	AckBeforeApply           Bug = "proxy acknowledges changes before applying them"
	OpenConnectionsForgotten Bug = "proxy reports an address as gone while connections are open"
	CheckpointNotSynced      Bug = "proxy reports a removal before syncing its checkpoint"
	VersionsRunAhead         Bug = "proxy acknowledges resource versions that it has not received"
	IncompleteView           Bug = "proxy applies a configuration before its initial lists complete"
	ReportTimeoutIgnored     Bug = "proxy treats a timed-out report write as successful"
	ReportRejectionIgnored   Bug = "proxy treats a forbidden report write as successful"
	InstanceIDReused         Bug = "proxy reuses its instance ID after a restart"
	ChecksIgnored            Bug = "proxy sends connections to unhealthy targets"
	FailuresNotReported      Bug = "proxy does not report unhealthy targets"

	// Bugs in the recovery from a hub restore or replacement.
	ReopenedUnconfirmed         Bug = "proxy resumes a watch without verifying the hub identity"
	CheckpointUnreadable        Bug = "restarted proxy cannot read its checkpoint"
	FrozenNamespacesNotReported Bug = "proxy does not report frozen namespaces as unconfirmed"
	HubChangeNotReported        Bug = "proxy does not set the HubChanged condition"
	StaleVersionsReported       Bug = "frozen proxy keeps reporting its old resource versions"
	ClaimsNotReported           Bug = "frozen proxy does not report its address claims"
	OrphanedClaimsNotReported   Bug = "frozen proxy does not report address claims of missing namespaces"
	NothingAdopted              Bug = "manager does not adopt the addresses that frozen proxies serve"
	AllocateWhileFrozen         Bug = "manager allocates and releases addresses while proxies are frozen"
	LeaseBeforeStatus           Bug = "proxy renews its Lease before reporting a hub change"
	OldCaches                   Bug = "manager keeps its caches after a hub change"
	FrozenIgnored               Bug = "manager ignores the HubChanged condition of proxies"

	// Bugs in the manager.
	NoVersionOnUpdate       Bug = "manager updates Addresses without a resource version"
	NoPreconditions         Bug = "manager deletes Addresses without preconditions"
	ReportsNotAwaited       Bug = "manager trusts a Proxy status before receiving its ProxyReports"
	PortReusedEarly         Bug = "manager reallocates a port before proxies have released it"
	LeaseExpiryFromCache    Bug = "manager decides from its cache that a proxy Lease has expired"
	UnreachableProxyIgnored Bug = "manager releases addresses without waiting for unreachable proxies"
	OldLeaderWrites         Bug = "manager writes without confirming its leadership"
	OneProxyConfirms        Bug = "manager removes a Machine hook after only one proxy has confirmed"
	OpenToMachinesForgotten Bug = "manager removes a Machine hook while connections are open"
	StaleReportAccepted     Bug = "manager accepts a stale report as confirmation of a drain"
	ErrorsForgotten         Bug = "manager does not retry failed reconciles"
)
