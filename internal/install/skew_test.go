package install

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	coordinationv1 "k8s.io/api/coordination/v1"
)

func TestJoinNeedsPluginThatFitsTheAgent(t *testing.T) {
	withFixture(t, func(f *fixture) {
		hubImage, ownImage := JoinOptions{}, JoinOptions{Image: testImage}
		f.must(f.hub.CheckJoinSkew(f.ctx, "v0.1.0", hubImage)) // No manager has run yet.

		f.hubAPI.add(&coordinationv1.Lease{
			ObjectMeta: annotated(v1alpha1.SystemNamespace, v1alpha1.ManagerLease, v1alpha1.AnnotationVersion, "v0.5.0"),
		})
		f.must(f.hub.CheckJoinSkew(f.ctx, "v0.5.1", hubImage))
		f.must(f.hub.CheckJoinSkew(f.ctx, "v0.3.0", ownImage))
		f.expectRefusal(f.hub.CheckJoinSkew(f.ctx, "v0.4.0", hubImage), "needs v0.5;")
		f.expectRefusal(f.hub.CheckJoinSkew(f.ctx, "v0.6.0", ownImage), "needs v0.3 to v0.5;")
	})
}
