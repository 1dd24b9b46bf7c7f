package proxy

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
)

func TestRetainedTargetGroupsAreBounded(t *testing.T) {
	for name, c := range map[string]struct {
		quota *int32
		moved bool
		want  int
	}{
		"moved, with a quota":    {ptr.To[int32](2), true, 2},
		"moved, without a quota": {nil, true, 35},
		"lost LoadBalancer":      {nil, false, 35},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, a := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
				tenant := proxytest.Tenant("shop", 0, 0)
				tenant.Spec.Quota = &v1alpha1.TenantQuota{Targets: c.quota}
				dir := t.TempDir()
				w := newFixture(t, dir)
				defer w.stop()
				w.list(l, a, proxytest.Class(), tenant)
				advance(time.Second)
				if !c.moved {
					w.delete(l)
				}
				for i := range 40 {
					id, address := fmt.Sprintf("g%02d", i), fmt.Sprintf("10.0.0.%d", i+1)
					g := proxytest.TargetGroup("shop", v1alpha1.Target{Name: id, UID: id, Addresses: []string{address}})
					g.Name, g.UID, g.Status.WithinQuota = id, types.UID(id), []string{id + "/" + address}
					padding := strings.Repeat("x", 4096)
					g.Annotations = map[string]string{"padding": padding}
					if c.moved {
						g.Annotations[clusterv1.MoveAnnotation] = padding
					}
					w.set(g)
					advance(time.Second)
					w.delete(g)
					advance(time.Second)
				}
				advance(time.Minute)
				saved, err := checkpoint.Read(checkpoint.OS{}, dir, "edge-1")
				if err != nil {
					t.Fatal(err)
				}
				if n := len(saved.Objects[watch.TargetGroups]); n != c.want {
					t.Errorf("checkpoint has %d TargetGroups, want %d", n, c.want)
				}
				for _, g := range saved.Objects[watch.TargetGroups] {
					if kept := g.GetAnnotations(); kept["padding"] != "" || len(kept[clusterv1.MoveAnnotation]) > 1024 {
						t.Fatalf("checkpoint has the unused annotation data of %s", g.GetName())
					}
				}
			})
		})
	}
}
