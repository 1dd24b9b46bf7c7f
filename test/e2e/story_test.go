//go:build e2e || long

package e2e

import (
	"context"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/demo"
	"fairlead.dev/fairlead/test/framework/kubetest"
)

// away is how long the hub is, for both stories take their time: a minute else. A node that dies in a quarter of it is found down within
// the rest.
const away = 20 * time.Second

// TestStoryInKernel is TestStory with --dataplane nftables, in network namespaces.
func TestStoryInKernel(t *testing.T) { tell(t, "nftables") }

func tell(t *testing.T, dataplane string) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	if err := demo.Check(ctx, demo.Options{Self: kubetest.Build(t, "cmd/fairlead"), Dataplane: dataplane, Away: away, Out: t.Output()}); err != nil {
		t.Fatal(err)
	}
}
