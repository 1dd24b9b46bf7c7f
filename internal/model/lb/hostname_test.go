package lb

import "testing"

func TestHostCovers(t *testing.T) {
	for _, test := range []struct {
		pattern, name       string
		oneLabel, anyLabels bool
	}{
		{"", "a.example.com", true, true},
		{"a.example.com", "a.example.com", true, true},
		{"example.com", "a.example.com", false, false},
		{"a.example.com", "", false, false},
		{"*.example.com", "a.example.com", true, true},
		{"*.example.com", "*.example.com", true, true},
		{"*.example.com", "a.b.example.com", false, true},
		{"*.example.com", "*.b.example.com", false, true},
		{"*.example.com", "example.com", false, false},
		{"*.example.com", ".example.com", false, false},
		{"*.example.com", "badexample.com", false, false},
	} {
		for depth, want := range map[WildcardDepth]bool{OneLabel: test.oneLabel, AnyLabels: test.anyLabels} {
			if got := HostCovers(test.pattern, depth, test.name); got != want {
				t.Errorf("HostCovers(%q, %d, %q) = %t", test.pattern, depth, test.name, got)
			}
		}
	}
}
