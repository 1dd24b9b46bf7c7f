package node_test

import (
	"fmt"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/node"
	"fairlead.dev/fairlead/internal/model/source/retention"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

func TestRetainedTargets(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	later, day := now.Add(time.Hour), now.Add(retention.Duration)
	target := func(n int) v1alpha1.Target {
		return v1alpha1.Target{Name: fmt.Sprint("n", n), UID: fmt.Sprint("u", n), Addresses: []string{fmt.Sprint("10.0.0.", n)}}
	}
	there := func(name, uid, address string) v1.Node {
		return v1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(uid)}, Status: v1.NodeStatus{Addresses: []v1.NodeAddress{{Address: address}}}}
	}
	one := there("n1", "u1", "10.0.0.1")
	four := []v1alpha1.Target{target(1), target(2), target(3), target(4)}
	for _, c := range []struct {
		name    string
		have    []v1alpha1.Target
		nodes   []v1.Node
		deleted string
		until   time.Time
		want    string
		lasts   time.Time
	}{
		{"none missing", four[:1], []v1.Node{one}, "", time.Time{}, "", time.Time{}},
		{"no targets", nil, nil, "", time.Time{}, "", time.Time{}},
		{"all are missing", four, nil, "", time.Time{}, "n1 n2 n3 n4 ", day},
		{"most are missing", four, []v1.Node{one}, "", time.Time{}, "n2 n3 n4 ", day},
		{"half are missing", four[:2], []v1.Node{one}, "", time.Time{}, "", time.Time{}},
		{"half are missing during retention", four[:2], []v1.Node{one}, "", later, "n2 ", later},
		{"deadline passed", four, nil, "", now, "", time.Time{}},
		{"the last was deleted", four[:1], nil, "u1", time.Time{}, "", time.Time{}},
		{"one was deleted, the others are missing", four, nil, "u1", time.Time{}, "n2 n3 n4 ", day},
		{"name reused", four[:1], []v1.Node{there("n1", "x", "10.0.0.9")}, "", time.Time{}, "", time.Time{}},
		{"address reused", four[:1], []v1.Node{there("x", "x", "10.0.0.1")}, "", time.Time{}, "", time.Time{}},
		{"all are back", four[:1], []v1.Node{one}, "", later, "", time.Time{}},
	} {
		retainUntil := ""
		if !c.until.IsZero() {
			retainUntil = c.until.Format(time.RFC3339)
		}
		retained, until := node.RetainedTargets(node.RetentionInput{
			Have:      c.have,
			Nodes:     c.nodes,
			Deleted:   func(uid string) bool { return uid == c.deleted },
			Retention: retention.Evaluate(retainUntil, now),
		})
		got := ""
		for _, h := range retained {
			got += h.Name + " "
		}
		if got != c.want || !until.Equal(c.lasts) {
			t.Errorf("%s: got %q until %s, want %q until %s", c.name, got, until, c.want, c.lasts)
		}
	}
}
