// Package upgrade tests that components can be upgraded and rolled back by one version, in any
// order, without disrupting traffic to Services, or to an HTTPS Ingress with a password on Envoy.
// It also tests decommissioning a proxy, and the oldest supported agent with a new hub.
//
// The old version is built from the commit in the file named baseline, or from
// FAIRLEAD_UPGRADE_FROM if set. The new version is built from the working tree. The oldest agent is
// built from the tag of its release if that exists, and is otherwise the old version.
//
// TestUpgradeToNextVersion instead treats the working tree as the old version. It adds API fields to
// a copy of it, as a later release would.
package upgrade
