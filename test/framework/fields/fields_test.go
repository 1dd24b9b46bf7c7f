package fields

import (
	"slices"
	"testing"
)

func TestIgnoredReportsUnusedAndUnsetFields(t *testing.T) {
	type inner struct{ Used, Unused int }
	type outer struct {
		Used, Unset string
		List        []inner
		Pointer     *inner
	}
	examples := func() []*outer { return []*outer{{Used: "a"}, {List: []inner{{1, 2}}}} }
	got := Ignored(examples, func(o *outer) any {
		if len(o.List) > 0 {
			return o.List[0].Used
		}
		return o.Used + o.Unset
	})
	if want := []string{"Unset", "List.Unused", "Pointer.Used", "Pointer.Unused"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
