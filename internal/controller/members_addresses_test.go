package controller_test

import (
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// at waits until a Machine stands in the TargetGroup in a state, with these addresses.
func (f *fleetOf) at(name string, state v1alpha1.TargetState, want ...string) {
	f.t.Helper()
	f.until(fmt.Sprintf("%s to be %s at %v", name, state, want), func(ctx ctx) error {
		have, err := f.placed(ctx)
		if err == nil && (have[name].State != state || !slices.Equal(have[name].Addresses, want)) {
			err = fmt.Errorf("it is %+v", have[name])
		}
		return err
	})
}
