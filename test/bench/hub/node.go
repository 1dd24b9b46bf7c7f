package main

import (
	"context"
	"fmt"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// measureNode counts the API writes caused by excluding a node from load balancing and by including
// it again.
func (b *bench) measureNode(ctx context.Context) error {
	for _, change := range []struct{ what, value string }{
		{"node excluded", `""`},
		{"node included again", `null`},
	} {
		from, err := b.auditOffsets()
		if err != nil {
			return err
		}
		node := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: b.tenant.Nodes()[1].Name}}
		patch := fmt.Appendf(nil, `{"metadata":{"labels":{%q:%s}}}`, v1.LabelNodeExcludeBalancers, change.value)
		if err := b.tenant.API.Patch(ctx, node, client.RawPatch(types.MergePatchType, patch)); err != nil {
			return fmt.Errorf("patching the node's labels: %w", err)
		}
		// Wait for all resulting writes. Proxies take up to 5s to report drained targets.
		if err := b.settle(ctx, 6*time.Second); err != nil {
			return err
		}
		w, _, err := b.writesSince(from)
		if err != nil {
			return err
		}
		groups := w.withPrefix("patch targetgroups ") + w.withPrefix("update targetgroups ") + w.withPrefix("create targetgroups ") + w.withPrefix("delete targetgroups ")
		if groups == 0 {
			return fmt.Errorf("invalid measurement: %s, but no TargetGroup was written", change.what)
		}
		b.results.Add(fmt.Sprintf("%s, %d Services: TargetGroup writes", change.what, b.serviceCount), "", float64(groups), groupWritesBounds, "")
		b.results.Add(fmt.Sprintf("%s, %d Services: total API writes", change.what, b.serviceCount), "", float64(w.total()), nodeWritesBounds, w.formatPer(1))
	}
	return nil
}
