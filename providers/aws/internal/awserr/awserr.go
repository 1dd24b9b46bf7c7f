// Package awserr turns errors of the AWS SDK into messages for status conditions, which must stay the same between
// retries and tell the user what to fix. Start at Explain.
package awserr

import (
	"errors"
	"fmt"
	"strings"

	"github.com/aws/smithy-go"
)

// Code returns the code of an AWS error, or "" for any other error.
func Code(err error) string {
	if e, ok := errors.AsType[smithy.APIError](err); ok {
		return e.ErrorCode()
	}
	return ""
}

// Explain drops the request ID from an AWS error, because it would change a condition at every
// retry. It adds the remedy if the user has to act, and reports whether it did. fixFor returns the
// remedy for a code that is specific to a service, or "". Other errors are returned unchanged.
func Explain(err error, fixFor func(code string) string) (needsUser bool, _ error) {
	e, ok := errors.AsType[smithy.APIError](err)
	if !ok {
		return false, err
	}
	// The innermost operation is the one that failed, such as AssumeRole during another call.
	operation := "a request"
	for cause := err; cause != nil; cause = errors.Unwrap(cause) {
		if op, ok := cause.(*smithy.OperationError); ok {
			operation = op.OperationName
		}
	}
	fix := fixFor(e.ErrorCode())
	switch e.ErrorCode() {
	case "AccessDenied", "AccessDeniedException", "UnauthorizedOperation":
		fix = "allow this action in the IAM policy of the credentials"
		if operation == "AssumeRole" {
			fix += ", and check the role's trust policy and external ID"
		}
	case "AuthFailure", "ExpiredToken", "InvalidClientTokenId", "SignatureDoesNotMatch":
		fix = "replace the credentials"
	}
	err = fmt.Errorf("AWS rejected %s with %s: %s", operation, e.ErrorCode(), strings.TrimSuffix(e.ErrorMessage(), "."))
	if fix == "" {
		return false, err
	}
	return true, fmt.Errorf("%w; %s", err, fix)
}
