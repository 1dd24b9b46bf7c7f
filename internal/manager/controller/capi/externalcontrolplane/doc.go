// Package externalcontrolplane probes externally managed control planes and reports their
// availability according to the Cluster API control plane contract.
//
// A probe reads the Cluster's kubeconfig Secret, then requests /version and the kube-system
// namespace. Each control plane is probed periodically in its own goroutine, so a slow one blocks
// neither the others nor a reconcile worker. Probes have time and size limits, do not follow
// redirects, and close their connections. If an available control plane has a transient failure, a
// second probe must confirm it. A transient error reading the Secret leaves the status unchanged.
//
// The UID of the first cluster reached is stored in the status, so that it survives a restart.
// spec.clusterUID overrides it.
//
// Start at Reconciler.Reconcile. prober.go schedules the probes, and probe.go sends their requests.
package externalcontrolplane
