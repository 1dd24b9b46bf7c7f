//go:build e2e

package cluster_test

import "testing"

// TestReadmeInstall needs empty clusters, so it must precede the tests that call setup.
func TestReadmeInstall(t *testing.T) {
	hub, tenant := setupWith(t, created)
	followReadme(gettingStarted(hub, tenant), tenant, usePreloadedImage)
}
