package app

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"golang.org/x/sys/unix"
)

func TestLacksNFTablesCoversKernelWithoutModule(t *testing.T) {
	required, optional := []v1alpha1.KernelFeature{{Required: true}}, []v1alpha1.KernelFeature{{}}
	for name, c := range map[string]struct {
		err     error
		missing []v1alpha1.KernelFeature
		want    bool
	}{
		"no privilege":                  {unix.EPERM, nil, true},
		"netlink without nf_tables":     {unix.EINVAL, required, true},
		"another error":                 {unix.EINVAL, optional, false},
		"started without some features": {nil, required, false},
	} {
		if got := lacksNFTables(c.err, c.missing); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
