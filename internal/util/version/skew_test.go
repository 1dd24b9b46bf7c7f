package version

import "testing"

func TestCheckSkew(t *testing.T) {
	for _, c := range []struct {
		component    Component
		version, hub string
		allowed      bool
	}{
		{Agent, "v0.10.9", "v0.10.0", true},
		{Agent, "v0.8.0", "v0.10.3", true},
		{Agent, "v0.1.0", "v0.1.0", true},
		{Agent, "0.7.9", "0.10.0", false},
		{Agent, "v0.11.0-rc.1", "v0.10.0", false},
		{Agent, "v1.10.0", "v0.10.0", false},
		{Agent, "v0.4294967295.0", "v0.1.0", false},
		{Agent, "devel", "v0.10.0", true},
		{Agent, "v0.1.0", "", true},
		{Agent, "v0.10.0", "v0.0.0-20260102030405-0123456789ab+dirty", true},
		{Agent, "v0.1.1-0.20260102030405-0123456789ab", "v0.10.0", true},
		{Proxy, "v0.9.0", "v0.10.0", true},
		{Proxy, "v0.11.0", "v0.10.0", true},
		{Proxy, "v0.8.0", "v0.10.0", false},
		{Plugin, "v0.11.0", "v0.10.0", true},
		{Plugin, "v0.12.0", "v0.10.0", false},
		{Installer, "v0.10.1", "v0.10.0", true},
		{Installer, "v0.9.0", "v0.10.0", false},
	} {
		if err := CheckSkew(c.component, c.version, c.hub); (err == nil) != c.allowed {
			t.Errorf("%+v: got error %v", c, err)
		}
	}
}
