// Package service converts a tenant's Service to a LoadBalancer in the hub, and reports the
// LoadBalancer's status on the Service.
//
// Package serviceclaim selects the Services to manage. Build, BuildForPods and BuildFronting compute
// the LoadBalancer. Evaluate and Ingress compute the Service's status. These functions are pure, and
// NewSource connects them to the sync loop. They follow k8s.io/cloud-provider where it defines the
// behavior. chooseForwarding decides between NAT and direct forwarding.
//
// An invalid Service field results in a servicespec.Problem. If ignoring the field would be unsafe, as with
// source ranges and the PROXY protocol, all ports are disabled. A port without a nodePort is
// disabled on its own. Other invalid fields are ignored.
package service
