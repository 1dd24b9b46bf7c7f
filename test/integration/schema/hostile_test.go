//go:build long

package schema_test

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
)

// hostileValues returns wrongly typed and extreme JSON values that Go may fail to decode. good is a
// valid value of the field. If good is a duration or time, the result includes edge cases of that
// format.
func hostileValues(good any) []any {
	out := []any{
		nil, true, map[string]any{}, []any{}, []any{"x"},
		int64(0), int64(-1), int64(math.MaxInt32) + 1, int64(math.MinInt32) - 1, int64(math.MaxInt64), 1e19, 1e30, -1e30, 1.5, 2.0,
		"", "bogus", "5", strings.Repeat("x", 5000),
	}
	text, ok := good.(string)
	if !ok {
		return out
	}
	if _, err := time.ParseDuration(text); err == nil {
		out = append(out, " ", "1d", "0", "-1s", "+5m", ".5s", "5.s", "5m ", "1h1", "9999999999h", "9223372036854775808ns", "1µs", "1\u03bcs", "1.5h", "1E3s")
	}
	if _, err := time.Parse(time.RFC3339, text); err == nil {
		out = append(out, "2026-01-02", "2026-01-02T03:04:05", "2026-01-02t03:04:05z", "2026-01-02T03:04:05x1Z", "2026-01-02T03:04:05,1Z", "2026-01-02T24:00:00Z",
			"2026-01-02T03:04:60Z", "2026-02-30T03:04:05Z", "2026-01-02T03:04:05+99:99", "2026-01-02T03:04:05.1234567890123Z", "0000-01-01T00:00:00Z", "9999-12-31T23:59:59-23:59",
			"2026-01-02T03:04:05Z", "2026-01-02 03:04:05Z")
	}
	return out
}

// Go must decode every value that the API server accepts, because one undecodable object fails the
// whole list for every typed client.
func TestEveryBoundIsEnforced(t *testing.T) { testEveryBound(t, startHub(t)) }

func TestAcceptedValuesDecode(t *testing.T) {
	h := startHub(t)
	var tried, accepted atomic.Int64
	for _, u := range fullObjects(t) {
		t.Run(u.GetKind()+" "+u.GetName(), func(t *testing.T) {
			namespace := h.namespace(t)
			created := h.createWithStatus(t, namespace, u)
			r := h.resource(t, u, namespace)
			all, ctx := errgroup.WithContext(t.Context())
			all.SetLimit(8)
			good := leaves(u.Object)
			for _, path := range slices.Sorted(maps.Keys(fieldPaths(u.Object))) {
				for _, value := range hostileValues(good[path]) {
					all.Go(func() error {
						tried.Add(1)
						got, err := tryWrite(ctx, r, created, u, path, value)
						if apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) {
							return nil
						} else if err != nil {
							return fmt.Errorf("%s = %.60v: %w", path, value, err)
						}
						accepted.Add(1)
						if _, err := decode(got); err != nil {
							t.Errorf("API server accepted %s = %#.60v, but decoding failed: %v", path, value, err)
						}
						return nil
					})
				}
			}
			if err := all.Wait(); err != nil {
				t.Error(err)
			}
		})
	}
	t.Logf("tried %d writes, %d were accepted", tried.Load(), accepted.Load())
}

// tryWrite sets the field at path to value in a copy of the object, and submits it as a dry run.
func tryWrite(ctx context.Context, r dynamic.ResourceInterface, created, u *unstructured.Unstructured, path string, value any) (*unstructured.Unstructured, error) {
	if strings.HasPrefix(path, ".status") {
		changed := &unstructured.Unstructured{Object: with(created.Object, path, value)}
		return r.UpdateStatus(ctx, changed, metav1.UpdateOptions{DryRun: []string{metav1.DryRunAll}})
	}
	changed := &unstructured.Unstructured{Object: with(u.Object, path, value)}
	changed.SetName("another")
	return r.Create(ctx, changed, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
}

// fieldPaths returns the path of every field in tree, at any depth, except apiVersion, kind and
// metadata.
func fieldPaths(tree map[string]any) map[string]bool {
	out := map[string]bool{}
	for path := range leaves(tree) {
		if path == ".apiVersion" || path == ".kind" {
			continue
		}
		for i, r := range path {
			if i > 0 && (r == '.' || r == '[') {
				out[path[:i]] = true
			}
		}
		out[path] = true
	}
	return out
}
