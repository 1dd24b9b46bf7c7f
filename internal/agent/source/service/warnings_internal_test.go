package service

import (
	"os"
	"regexp"
	"testing"

	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/util/commalist"
	v1 "k8s.io/api/core/v1"
)

func TestDocumentedAnnotationsCauseNoWarning(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/reference/services.md")
	if err != nil {
		t.Fatal(err)
	}
	s, w := &v1.Service{}, &Desired{}
	s.Annotations = map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z.]+/[^`]+)`").FindAllStringSubmatch(string(page), -1) {
		s.Annotations[row[1]] = "x"
	}
	s.Annotations["fairlead.dev/forwarding"] = "NAT" // Other values cause a warning.
	if w.WarnIgnored(s); len(s.Annotations) < 10 || len(w.Problems) > 0 {
		t.Errorf("got %d annotations and warnings %+v, want at least 10 and no warning", len(s.Annotations), w.Problems)
	}
}

func TestInternalAnnotationFailsClosed(t *testing.T) {
	for value, want := range map[string]bool{"internal": true, "intenral": true, "Internet-Facing": false, "": false} {
		s := &v1.Service{}
		s.Annotations = map[string]string{"service.beta.kubernetes.io/aws-load-balancer-scheme": value, "fairlead.dev/internal": "false"}
		if got := classRequest(serviceclaim.Filter{}, s).InternalBy() != ""; got != want {
			t.Errorf("scheme %q: got internal %t, want %t", value, got, want)
		}
	}
}

func TestSecondAddressOfOneFamilyCausesWarning(t *testing.T) {
	for requested, want := range map[string]int{
		"192.0.2.1, 2001:db8::1":              0,
		"192.0.2.1, 192.0.2.1":                0,
		"192.0.2.1, 192.0.2.2":                1,
		"2001:db8::1, 192.0.2.1, 2001:db8::2": 1,
	} {
		w := &Desired{}
		w.Spec.Addresses = commalist.Split(requested)
		w.WarnIgnored(&v1.Service{})
		if len(w.Problems) != want {
			t.Errorf("%s: got the warnings %+v, want %d", requested, w.Problems, want)
		}
	}
}
