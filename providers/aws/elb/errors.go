package elb

import (
	"errors"
	"fmt"
	"strings"

	"fairlead.dev/fairlead/provider"
	"github.com/aws/smithy-go"
)

// errorCode returns the code of an AWS error, or "" for any other error.
func errorCode(err error) string {
	if e, ok := errors.AsType[smithy.APIError](err); ok {
		return e.ErrorCode()
	}
	return ""
}

// explain rewrites an AWS error for the object's status. It drops the request ID, which would
// change the status at every retry, and makes the error terminal if the user has to act.
func explain(err *error) {
	e, ok := errors.AsType[smithy.APIError](*err)
	if !ok {
		return
	}
	// The innermost operation is the one that failed, such as AssumeRole during another call.
	operation := "a request"
	for cause := *err; cause != nil; cause = errors.Unwrap(cause) {
		if op, ok := cause.(*smithy.OperationError); ok {
			operation = op.OperationName
		}
	}
	message := fmt.Sprintf("AWS rejected %s with %s: %s", operation, e.ErrorCode(), strings.TrimSuffix(e.ErrorMessage(), "."))
	if fix := fixFor(e.ErrorCode()); fix != "" {
		*err = provider.Terminal("%s; %s", message, fix)
	} else {
		*err = errors.New(message)
	}
}

// fixFor returns the remedy for an AWS error code, or "" if a retry may succeed.
func fixFor(code string) string {
	switch code {
	case "AccessDenied", "AccessDeniedException", "UnauthorizedOperation":
		return "allow this action in the IAM policy of the credentials"
	case "AuthFailure", "ExpiredToken", "InvalidClientTokenId", "SignatureDoesNotMatch":
		return "replace the credentials"
	case "TooManyLoadBalancers", "TooManyListeners", "TooManyTargetGroups", "TooManyTargets", "TooManyTags", "TooManyRegistrationsForTargetId":
		return "delete unused resources, or request a higher quota from AWS"
	case "SubnetNotFound", "InvalidSubnet", "InvalidSubnetID.NotFound", "AvailabilityZoneNotSupported":
		return "set spec.subnets to subnets of one VPC in this Region, one per Availability Zone"
	case "InvalidSecurityGroup":
		return "set spec.securityGroups to security groups in the VPC of the subnets"
	case "AllocationIdNotFound":
		return "correct spec.staticAddresses"
	case "OperationNotPermitted":
		return "check the load balancer's deletion protection and the account's restrictions"
	case "InvalidConfigurationRequest", "InvalidScheme", "ValidationError":
		return "correct this setting in the object or its LoadBalancer"
	}
	return ""
}
