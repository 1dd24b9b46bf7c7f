package syncer

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/diag"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// Reasons of conditions and events in the tenant cluster.
const (
	// ReasonHubRefuses: the hub doesn't let the agent write; the message says why.
	ReasonHubRefuses = "HubRefuses"
	// ReasonHubUnreachable: the agent can't write to the hub; ask the hub's operator. It goes on by itself.
	ReasonHubUnreachable = "HubUnreachable"
	// ReasonNodesMissing: most Nodes are gone and nobody was seen to delete them; see to the cluster. They stay targets for a day.
	ReasonNodesMissing = "NodesMissing"
)

const (
	// RejectedRetry is the retry interval for a problem that needs an operator.
	RejectedRetry = 30 * time.Second
	// ErrorRetry is the retry interval for other error responses, once the user has seen them.
	ErrorRetry = 5 * time.Second
)

// nameConflictError means that a hub object with the desired name has another origin.
type nameConflictError objectID

func (e nameConflictError) Error() string {
	return fmt.Sprintf("the hub has another %s of that name: %s", e.kind, e.name)
}

// IgnorePermanent returns nil if retrying cannot fix any of the errors in err.
func IgnorePermanent(err error) error {
	if all, ok := err.(interface{ Unwrap() []error }); ok {
		if !slices.ContainsFunc(all.Unwrap(), func(err error) bool { return IgnorePermanent(err) != nil }) {
			return nil
		}
	} else if errors.As(err, new(nameConflictError)) || apierrors.IsInvalid(err) || apierrors.IsForbidden(err) && strings.Contains(err.Error(), "exceeded quota") {
		return nil
	}
	return err
}

// unreachable tells an API server that can't answer now, or that nothing was heard of, from one that says what it has against a request.
func unreachable(err error) bool {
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

// hubProblem says what the user is told of a write that the hub didn't take, and when it is tried again; retry is 0 where nothing
// but the next try says that it may go on. tell is false while that may pass by itself: an API server that has just come back
// forbids everything for a moment.
func hubProblem(err error, failing time.Duration) (p diag.Problem, retry time.Duration, tell bool) {
	retry = RejectedRetry
	switch {
	case errors.As(err, new(nameConflictError)):
		p.Reason, p.Message = clusterv1.ReasonNameTaken, err.Error()
		return p, retry, true
	case apierrors.IsInvalid(err):
		p.Reason, p.Message = clusterv1.ReasonInvalid, "the hub refuses it: "+invalid(err)
		return p, retry, true
	case apierrors.IsForbidden(err):
		p.Reason, p.Message = ReasonHubRefuses, "the hub doesn't let the agent write: ask the hub's operator ("+err.Error()+")"
	case apierrors.IsUnauthorized(err):
		p.Reason, p.Message = ReasonHubRefuses, "the hub doesn't accept the agent's credentials: ask the hub's operator for new ones and start the agent with them"
	case unreachable(err):
		retry = 0
		p.Reason, p.Message = ReasonHubUnreachable, "the agent can't write to the hub: ask the hub's operator, it goes on by itself"
	default:
		retry = ErrorRetry
		p.Reason, p.Message = ReasonHubRefuses, "the hub doesn't take what the agent writes: ask the hub's operator, it goes on by itself ("+err.Error()+")"
	}
	return p, retry, failing >= ReportDelay
}

// invalid is what the API server says of a refused object, without its name.
func invalid(err error) string {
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
