package lb

// These request headers tell the backend for error pages the status, and the client's Accept header.
const (
	ErrorStatusHeader = "x-code"
	ErrorFormatHeader = "x-format"
)

// ErrorPages replaces the responses that have one of Statuses. v1alpha1.ErrorPages describes the request
// that Backend gets. A rule with ErrorPages has no RewriteHostname.
type ErrorPages struct {
	Backend BackendID
	// Statuses is not empty.
	Statuses []int
	// ProxyErrorsOnly keeps the responses that come from a backend.
	ProxyErrorsOnly bool

	// IncludeRefusals also replaces the responses of the rule's access restrictions and limits.
	IncludeRefusals bool

	SetHeaders []Header
}
