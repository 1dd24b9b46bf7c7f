package credential

import (
	"slices"
	"testing"
)

func TestHubRetiresOnlyCAsThatItHasPublished(t *testing.T) {
	given := trust{Trusted: []string{"old", "load balancer"}}
	got := given.withPublished([]string{"old", "new"}).withPublished([]string{"new"}).Trusted
	if want := []string{"new", "load balancer"}; !slices.Equal(got, want) {
		t.Errorf("got the CAs %q, want %q", got, want)
	}
}
