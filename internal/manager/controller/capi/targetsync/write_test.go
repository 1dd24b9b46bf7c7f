package targetsync

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

func TestClassifyWriteError(t *testing.T) {
	machine := schema.GroupResource{Group: "cluster.x-k8s.io", Resource: "machines"}
	conflict := fmt.Errorf("writing: %w", apierrors.NewConflict(machine, "a", errors.New("changed")))
	forbidden := fmt.Errorf("writing: %w", apierrors.NewForbidden(machine, "b", errors.New("quota")))
	invalid := fmt.Errorf("writing: %w", apierrors.NewBadRequest("a webhook"))
	for name, c := range map[string]struct {
		err          error
		reason, says string
		passes       bool
	}{
		"nothing":       {},
		"a conflict":    {err: errors.Join(conflict), passes: true},
		"canceled":      {err: errors.Join(context.Canceled), passes: true},
		"rejected":      {err: errors.Join(conflict, invalid), reason: clusterv1.ReasonWriteFailed, says: "a webhook", passes: true},
		"forbidden":     {err: errors.Join(invalid, forbidden), reason: clusterv1.ReasonForbidden, says: "quota"},
		"nested errors": {err: errors.Join(errors.Join(conflict, invalid), nil), reason: clusterv1.ReasonWriteFailed, says: "a webhook", passes: true},
	} {
		p, transient := (&Reconciler{}).classifyWriteError(targetstate.Machines, c.err)
		if (p == nil) != (c.reason == "") || p != nil && (p.Reason != c.reason || !strings.Contains(p.Message, c.says)) || (transient != nil) != c.passes {
			t.Errorf("%s: %+v, %v", name, p, transient)
		}
	}
}
