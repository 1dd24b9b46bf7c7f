package manager_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

// logTailLines is the number of manager log lines that are printed on failure.
const logTailLines = 250

func (l *logBuffer) tail(lines int) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := strings.Split(strings.TrimSuffix(l.text.String(), "\n"), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// dumpOnFailure logs the scenario's objects and the end of the manager log if the test failed.
// Defer it so that it runs before the test's cleanup functions.
func (h *hub) dumpOnFailure() {
	if !h.t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	objects, err := h.dumpObjects(ctx)
	if err != nil {
		h.t.Logf("failed to list some objects: %v", err)
	}
	h.t.Logf("at %s the objects of %s are:\n%s", time.Now().Format(time.RFC3339Nano), h.name, objects)
	h.t.Logf("end of the manager log:\n%s", h.log.tail(logTailLines))
}

// dumpObjects returns the scenario's objects that relate to address allocation, as YAML.
func (h *hub) dumpObjects(ctx context.Context) (string, error) {
	text := strings.Builder{}
	for _, list := range []client.ObjectList{
		&v1alpha1.AddressPoolList{}, &v1alpha1.TenantList{}, &clusterv1.LoadBalancerList{}, &v1alpha1.AddressList{},
		&v1alpha1.ProxyList{}, &v1alpha1.ProxyReportList{}, &coordinationv1.LeaseList{},
	} {
		if err := h.API.List(ctx, list); err != nil {
			return text.String(), err
		}
		err := meta.EachListItem(list, func(item runtime.Object) error {
			o, ok := item.(client.Object)
			if !ok || !h.inScenario(o) {
				return nil
			}
			o.SetManagedFields(nil)
			b, err := yaml.Marshal(o)
			fmt.Fprintf(&text, "--- # %T\n%s", o, b)
			return err
		})
		if err != nil {
			return text.String(), err
		}
	}
	return text.String(), nil
}

func (h *hub) inScenario(o client.Object) bool {
	if a, ok := o.(*v1alpha1.Address); ok && (a.Spec.Pool == h.name || a.Spec.ProxyPool == h.name) {
		return true
	}
	return o.GetNamespace() == h.name || o.GetName() == h.name || strings.HasPrefix(o.GetName(), h.name+"-")
}

func TestLogBufferTail(t *testing.T) {
	l := &logBuffer{}
	if got := l.tail(2); got != "" {
		t.Errorf("tail of an empty log = %q, want empty", got)
	}
	for i := range 3 {
		if _, err := fmt.Fprintf(l, "line %d\n", i); err != nil {
			t.Fatal(err)
		}
	}
	if got := l.tail(2); got != "line 1\nline 2" {
		t.Errorf("tail(2) = %q, want the last two lines", got)
	}
	if got := l.tail(9); got != "line 0\nline 1\nline 2" {
		t.Errorf("tail(9) = %q, want all three lines", got)
	}
}
