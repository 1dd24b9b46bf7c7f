package main

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/poll"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// manyNodes is the number of Nodes added to the tenant cluster. They have no kubelets, so
// Kubernetes marks them as not ready after 50s.
const manyNodes = 1000

// measureManyNodes adds many Nodes to a tenant cluster without Services, and counts the API writes
// caused by updating one Node.
func (b *bench) measureManyNodes(ctx context.Context) error {
	first := b.tenant.Nodes()[0].Address.As4()
	wide := netip.PrefixFrom(netip.AddrFrom4([4]byte{first[0], first[1], 64, 0}), 20)
	tenant := &v1alpha1.Tenant{}
	if err := b.Hub.API.Get(ctx, client.ObjectKey{Name: b.tenant.Name()}, tenant); err != nil {
		return err
	}
	before := tenant.DeepCopy()
	tenant.Spec.TargetCIDRs = append(tenant.Spec.TargetCIDRs, wide.String())
	if err := b.Hub.API.Patch(ctx, tenant, client.MergeFrom(before)); err != nil {
		return fmt.Errorf("extending spec.targetCIDRs of tenant %s: %w", tenant.Name, err)
	}
	all, address := numberedNames("many", manyNodes), map[string]netip.Addr{}
	for i, a := 0, wide.Addr().Next(); i < len(all); i, a = i+1, a.Next() {
		address[all[i]] = a
	}
	start := time.Now()
	err := forEach(all, concurrency, func(name string) error {
		n := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: v1.NodeStatus{
			Addresses:  []v1.NodeAddress{{Type: v1.NodeInternalIP, Address: address[name].String()}},
			Conditions: []v1.NodeCondition{{Type: v1.NodeReady, Status: v1.ConditionTrue, LastHeartbeatTime: metav1.Now(), LastTransitionTime: metav1.Now()}},
		}}
		if err := b.tenant.API.Create(ctx, n); err != nil {
			return fmt.Errorf("creating %s: %w", name, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	largest := 0
	err = poll.Until(waiting, 100*time.Millisecond, "all nodes to appear in the hub's TargetGroups", func(ctx context.Context) error {
		groups, known := &v1alpha1.TargetGroupList{}, 0
		if err := b.Hub.API.List(ctx, groups, client.InNamespace(b.tenant.Name())); err != nil {
			return err
		}
		largest = 0
		for i := range groups.Items {
			n := len(groups.Items[i].Spec.Targets)
			known, largest = known+n, max(largest, n)
		}
		if known < manyNodes {
			return fmt.Errorf("found only %d targets", known)
		}
		return nil
	})
	if err != nil {
		return err
	}
	b.results.Note(fmt.Sprintf("%d nodes: time until all are synced to the hub", manyNodes), "s", time.Since(start).Seconds(), "measured from the creation of the first node")
	b.results.Add(fmt.Sprintf("%d nodes: size of the largest TargetGroup", manyNodes), "", float64(largest), groupSizeBounds, "")
	if err := b.settle(ctx, time.Second); err != nil {
		return err
	}
	from, err := b.auditOffsets()
	if err != nil {
		return err
	}
	node := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: all[manyNodes/2]}}
	patch := fmt.Appendf(nil, `{"metadata":{"labels":{%q:""}}}`, v1.LabelNodeExcludeBalancers)
	if err := b.tenant.API.Patch(ctx, node, client.RawPatch(types.MergePatchType, patch)); err != nil {
		return fmt.Errorf("patching the node's labels: %w", err)
	}
	if err := b.settle(ctx, 2*time.Second); err != nil {
		return err
	}
	w, _, err := b.writesSince(from)
	if err != nil {
		return err
	}
	groups := w.withPrefix("patch targetgroups ") + w.withPrefix("update targetgroups ") + w.withPrefix("create targetgroups ") + w.withPrefix("delete targetgroups ")
	if groups == 0 {
		return fmt.Errorf("invalid measurement: excluding a Node from load balancing did not update any TargetGroup")
	}
	b.results.Add(fmt.Sprintf("one of %d nodes excluded: TargetGroup writes", manyNodes), "", float64(groups), groupWritesBounds, w.formatPer(1))
	return nil
}
