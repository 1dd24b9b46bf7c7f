package elb

import (
	"fairlead.dev/fairlead/providers/aws/internal/awserr"
	"fairlead.dev/fairlead/sdk/provider"
)

// explain rewrites an AWS error for the object's status, and makes it terminal if the user has to act.
func explain(err *error) {
	var needsUser bool
	needsUser, *err = awserr.Explain(*err, fixFor)
	if needsUser {
		*err = provider.Terminal("%w", *err)
	}
}

// fixFor returns the remedy for an AWS error code, or "" if a retry may succeed.
func fixFor(code string) string {
	switch code {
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
	case codeInvalidConfiguration, "InvalidScheme", "ValidationError":
		return "correct this setting in the object or its LoadBalancer"
	}
	return ""
}
