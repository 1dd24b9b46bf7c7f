package layer7

import "fairlead.dev/fairlead/internal/model/lb"

// These are the values of telemetry.LogEntry.Reason.
const (
	ReasonNoHealthyBackend  = "no healthy backend"
	ReasonNoBackend         = "the rule is invalid or has no backend"
	ReasonConnectionRefused = "the backend refused the connection"
	ReasonConnectTimeout    = "timeout while connecting to the backend"
	ReasonBackendTLS        = "the TLS handshake with the backend failed"
	ReasonUnreachable       = "the backend is unreachable"
	ReasonBackendClosed     = "the backend closed the connection"
	ReasonInvalidResponse   = "the backend sent an invalid response"
	ReasonTimeout           = "timeout while waiting for the backend"
	ReasonIdleTimeout       = "idle timeout: neither side sent data"

	ReasonAllowList           = "denied by the allow list"
	ReasonDenyList            = "denied by the deny list"
	ReasonNoPassword          = "password required"
	ReasonWrongPassword       = "wrong user or password"
	ReasonNoPasswordFile      = "the password Secret is missing or invalid"
	ReasonAuthenticatorDenied = "denied by the authenticator"
	ReasonAuthenticatorFailed = "the authenticator is unreachable or failed"
	ReasonAuthenticationBusy  = "authentication is overloaded or unavailable"
	ReasonClientCertificate   = "the client certificate is missing or not accepted"
	ReasonPathSpelling        = "denied as another spelling of a restricted path"
	ReasonUnsafePath          = "the path has a hidden dot segment or NUL"

	ReasonClientLimit  = "the client exceeded its rate or connection limit"
	ReasonTenantLimit  = "the tenant is at its connection limit"
	ReasonOverload     = "the proxy is overloaded"
	ReasonBodyTooLarge = "the request body is too large"
	ReasonPathTooLong  = "the URL is too long"

	ReasonHTTPSRedirect = "redirected to HTTPS"
	ReasonRedirect      = "redirected by the rule"
	ReasonSlashRedirect = "redirected to the path without repeated slashes"
	ReasonFixedResponse = "fixed response of the rule"
	ReasonPreflight     = "answered a CORS preflight request"
	ReasonErrorPage     = "replaced with an error page"

	ReasonNoRule         = "no rule matches the request"
	ReasonInvalidRequest = "the request is invalid"
	ReasonClientLeft     = "the client went away"
	ReasonOther          = "ended by the proxy"
)

// GuardReason returns the reason for a guard's refusal.
func GuardReason(g lb.Guard) string {
	if g == lb.GuardSpelling {
		return ReasonPathSpelling
	}
	return ReasonUnsafePath
}
