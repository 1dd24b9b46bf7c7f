package main

import "testing"

func TestFindClockViolations(t *testing.T) {
	for code, want := range map[string]int{
		"_ = time.Now().UnixNano()":                                     1,
		"_ = time.Now().Add(x).UnixNano()":                              0, // This rare form is not detected.
		"_ = started.Unix()":                                            0,
		"_ = time.Since(l.Spec.RenewTime.Time) > x":                     1,
		"_ = now.Sub(l.Spec.RenewTime.Time) > x":                        1,
		"_ = l.Spec.RenewTime.Add(x).Before(now)":                       1,
		"_ = time.Until(o.DeletionTimestamp.Time)":                      1,
		"_ = c.LastTransitionTime.After(now)":                           1,
		"_ = a.CreationTimestamp.Compare(b.CreationTimestamp.Time)":     0, // Both come from the API server's clock.
		"_ = a.CreationTimestamp.Before(&b.DeletionTimestamp)":          1,
		"_ = l.Spec.RenewTime.UTC().Format(time.RFC3339Nano) != before": 0,
		"_ = time.Since(seen) > x":                                      0,
	} {
		found, err := findClockViolations("x.go", "package x\nfunc f() {\n"+code+"\n}\n")
		if err != nil {
			t.Fatal(err)
		}
		if len(found) != want {
			t.Errorf("%s: got violations %+v, want %d", code, found, want)
		}
	}
}

func TestRepositoryHasNoClockViolations(t *testing.T) {
	if err := checkClock(t.Output(), "../.."); err != nil {
		t.Error(err)
	}
}
