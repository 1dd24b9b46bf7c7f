//go:build long

package cluster_test

import (
	"errors"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/real/cluster"
)

// newestRelease is where hack/thirdparty/newest.sh puts its programs and images.
const newestRelease = "bin/newest/cluster"

// TestNewestVersions follows the README, and then runs Kubernetes' LoadBalancer tests, with the newest Kubernetes and
// containerd.
func TestNewestVersions(t *testing.T) {
	hub, tenant := setupWith(t, func() (c [2]*cluster.Cluster, err error) {
		c[0], err = network.CreateWith(t.Context(), "hub", 1, cluster.Options{Release: newestRelease})
		if err != nil {
			return c, err
		}
		// One spec expects an IPv4 Service's health port on all addresses of a Node. This kube-proxy opens it only in the
		// Service's family.
		c[1], err = network.CreateWith(t.Context(), "tenant", 2, cluster.Options{Release: newestRelease, Families: cluster.IPv4Only})
		return c, err
	})
	for _, e := range []env{hub, tenant} {
		nodes := e.kubectl("get nodes -o wide")
		t.Log(nodes)
		kubetest.Must(t, errors.Join(
			contains("the API server's version", e.kubectl("get --raw /version"), "v1.38."),
			contains("the list of Nodes", nodes, "v1.38."),
			contains("the list of Nodes", nodes, "containerd://2.")))
	}

	g := gettingStarted(hub, tenant)
	g.variables += "PATH=$PWD/" + newestRelease + "/bin:$PATH\n"
	followReadme(g, tenant, usePreloadedImage)

	specs := listUpstreamSpecs(t)
	kubetest.Must(t, installIn([2]*cluster.Cluster{hub.Cluster, tenant.Cluster}))
	passUpstreamSpecs(hub, tenant, specs)
}
