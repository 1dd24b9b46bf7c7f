package syncer

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/translate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Reasons of conditions and events in the tenant cluster.
const (
	// ReasonRejectedByHub: the hub's API server rejected a write from the agent; give the message to the
	// hub administrator.
	ReasonRejectedByHub = "RejectedByHub"
	// ReasonHubUnreachable: the agent cannot reach the hub and keeps retrying; contact the hub
	// administrator if this persists.
	ReasonHubUnreachable = "HubUnreachable"
	// ReasonFieldConflict: another controller keeps reverting the agent's changes to the object; stop
	// or reconfigure that controller. The message lists the object's other field managers.
	ReasonFieldConflict = "FieldConflict"
)

const (
	// RejectedRetry is the retry interval for a problem that an administrator must fix.
	RejectedRetry = 30 * time.Second
	// ErrorRetry is the retry interval when the hub keeps returning an unexpected error, such as a
	// webhook failure.
	ErrorRetry = 5 * time.Second
)

// nameConflictError means that an unrelated hub object already has the name that the agent needs.
type nameConflictError objectID

func (e nameConflictError) Error() string {
	return fmt.Sprintf("an unrelated %s named %s already exists in the hub", e.kind, e.name)
}

func isNameConflict(err error) bool { return errors.As(err, new(nameConflictError)) }

// IgnorePermanent returns nil if every error in err is permanent, meaning that a retry cannot fix it. Otherwise
// it returns err. A resync after a hub restore uses it, so that an object that the hub always rejects does not
// keep the resync from finishing.
func IgnorePermanent(err error) error {
	if all, ok := err.(interface{ Unwrap() []error }); ok {
		if !slices.ContainsFunc(all.Unwrap(), func(err error) bool { return IgnorePermanent(err) != nil }) {
			return nil
		}
	} else if isNameConflict(err) || apierrors.IsInvalid(err) || isQuotaExceeded(err) || isOverShare(err) {
		return nil
	}
	return err
}

// isQuotaExceeded reports whether a ResourceQuota refused a write. Only the message says so.
func isQuotaExceeded(err error) bool {
	return apierrors.IsForbidden(err) && strings.Contains(err.Error(), "exceeded quota")
}

// isUnreachable reports whether err means that the API server is down or overloaded, as opposed to
// rejecting the request.
func isUnreachable(err error) bool {
	if isOverShare(err) {
		return false // The agent has rejected the write in the hub's place.
	}

	var status apierrors.APIStatus
	if !errors.As(err, &status) {
		return true
	}
	switch status.Status().Code {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return false
}

// certificateProblem returns why a server's certificate was rejected, or "" for another error.
func certificateProblem(err error) string {
	rejected, ok := errors.AsType[*tls.CertificateVerificationError](err)
	if !ok {
		return ""
	}
	// This error quotes the current time, which would change the condition with every retry.
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		return "x509: certificate has expired or is not yet valid"
	}
	return diagnostic.Truncate(rejected.Err.Error(), 140)
}

// HubProblem converts a failed hub write to a problem for the user and a retry interval, where 0 means normal
// backoff. failing is how long the write has been failing. visible is false if the user should not be told
// yet, because the failure may be transient. For example, a restarted API server briefly returns Forbidden
// for every request.
func HubProblem(err error, failing time.Duration) (p diagnostic.Problem, retry time.Duration, visible bool) {
	retry = RejectedRetry
	switch {
	case isNameConflict(err):
		p.Reason, p.Message = clusterv1.ReasonNameConflict, err.Error()
		return p, retry, true
	case isOverShare(err):
		p.Reason, p.Message = clusterv1.ReasonQuotaExceeded, err.Error()
		return p, retry, true
	case apierrors.IsInvalid(err):
		p.Reason, p.Message = clusterv1.ReasonInvalid, "the load balancer configuration is invalid: "+validationCauses(err)
		return p, retry, true
	case isQuotaExceeded(err):
		p.Reason = ReasonRejectedByHub
		p.Message = "this cluster has reached its quota in the hub; delete unused objects, " +
			"or ask the hub administrator to raise the Tenant's spec.quota (" + err.Error() + ")"
	case apierrors.IsForbidden(err):
		p.Reason, p.Message = ReasonRejectedByHub, "the Fairlead agent is forbidden to write to the hub cluster; contact the hub administrator ("+err.Error()+")"
	case apierrors.IsUnauthorized(err):
		p.Reason, p.Message = ReasonRejectedByHub, "the hub cluster rejected the Fairlead agent's credentials; get new ones from the hub administrator and restart the agent"
	case certificateProblem(err) != "":
		retry = 0
		p.Reason = ReasonHubUnreachable
		p.Message = "the Fairlead agent does not trust the hub's certificate (" + certificateProblem(err) + "); " +
			"ask the hub administrator to check it, or to join this cluster again"
	case isUnreachable(err):
		retry = 0
		p.Reason, p.Message = ReasonHubUnreachable, "the hub cluster is slow or unreachable, and the Fairlead agent keeps retrying; contact the hub administrator if this persists"
	default:
		retry = ErrorRetry
		p.Reason, p.Message = ReasonRejectedByHub, "the hub cluster rejected an update from the Fairlead agent, which keeps retrying; contact the hub administrator if this persists ("+err.Error()+")"
	}
	return p, retry, failing >= ReportDelay
}

// renameInvalidFields edits err in place if the hub rejected a LoadBalancer as invalid. The user never sees
// the LoadBalancer, so each field path is replaced with the name of the setting from which the field was
// derived. A field without such a setting keeps its path.
func renameInvalidFields(err error, rejected client.Object) {
	l, isLoadBalancer := rejected.(*clusterv1.LoadBalancer)
	var status *apierrors.StatusError
	if !isLoadBalancer || !errors.As(err, &status) || status.ErrStatus.Details == nil {
		return
	}

	causes := status.ErrStatus.Details.Causes
	for i := range causes {
		if field := translate.UserField(l, causes[i].Field); field != "" {
			causes[i].Field = field
		}
	}
}

// validationCauses returns the field errors of an Invalid error, without the object's name.
func validationCauses(err error) string {
	var status apierrors.APIStatus
	if !errors.As(err, &status) || status.Status().Details == nil || len(status.Status().Details.Causes) == 0 {
		return err.Error()
	}
	text := ""
	for _, c := range status.Status().Details.Causes {
		if text != "" {
			text += "; "
		}
		text += c.Field + ": " + c.Message
	}
	return text
}
