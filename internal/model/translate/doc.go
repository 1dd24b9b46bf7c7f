// Package translate validates the hub's objects and converts them into the configuration of one
// proxy:
//
//	LoadBalancer ┐
//	Class        │ Validate ─▶ Problems
//	Tenant       ┘    │
//	Address ──────────┼─▶ Frontend ─▶ Pool ┐
//	TargetGroup ──────┴─ selection ─▶ Group┴─▶ Snapshot (per namespace) ─▶ Config
//	DNS results ─────────┘
//
// The result depends only on the inputs. Build translates all objects at once, and a Builder
// produces the same result incrementally. Unchanged parts keep their pointers, so the cost of
// lb.Diff is proportional to the change.
//
// # Frontends
//
// A port of a LoadBalancer gets a Frontend if all of the following hold:
//   - The LoadBalancer is not being deleted.
//   - Its class exists, names this proxy's pool and is allowed for its Tenant.
//   - Validation rejects neither the LoadBalancer nor the port.
//   - An Address for this proxy's pool assigns the port to the LoadBalancer. In a conflict, the
//     older Address wins, and then the first entry in its spec.holders.
//
// # Problems
//
// Invalid or unsupported input becomes an lb.Problem. If ignoring a field would be unsafe or break
// traffic, as with sourceRanges or proxyProtocol, the LoadBalancer or port is rejected. Otherwise,
// as with timeouts, the field is ignored and the LoadBalancer is degraded. An invalid target
// affects only itself. Each Backend adds its own rules.
//
// A frontend that the data plane rejects (see Options.Check) keeps its last good configuration.
// Deletion, suspension, and loss of the class or address always remove the frontend.
//
// # Targets
//
// A namespace without a Tenant may use any class, within the class's targetRanges. A
// Tenant's targets must be within its targetCIDRs, and an empty list allows none. Loopback,
// link-local and cloud metadata addresses must be listed explicitly: 0.0.0.0/0 and ::/0 do not
// allow them. The same holds for the Tenant's status.excludedTargetCIDRs. As its last step, the
// Builder also removes load balancer addresses, the services of the proxy's host and the hub's
// control plane, kubelets, and the addresses that another Tenant listed first.
//
// A Tenant with a tunnel may also use its own aliases. Nothing else allows an address in the alias range.
//
// A Frontend forwards to the first address of each target in its own IP family. A target that has
// only a DNS name uses up to 64 of the addresses passed to SetNames.
//
// # Health checks
//
// The health check comes from the LoadBalancer, the first TargetGroup by name that has one, or the
// class, in that order. The default is a TCP check of the target port. UDP and SCTP ports have no
// default. A check of a port that expects the PROXY protocol sends a PROXY header too.
package translate
