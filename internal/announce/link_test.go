package announce

import (
	"errors"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestHostLinksRetriesFailedListing(t *testing.T) {
	var links hostLinks
	links.changed.Store(true)
	failing := func() ([]link, error) { return nil, errors.New("interrupted") }
	working := func() ([]link, error) { return []link{{name: "eth0", address: subnet4}}, nil }

	if listed, _ := links.refresh(failing); listed || links.err == nil {
		t.Errorf("got listed %t and error %v, want a failure", listed, links.err)
	}
	if listed, differs := links.refresh(working); !listed || !differs || links.err != nil {
		t.Errorf("got listed %t, differs %t and error %v, want a new list", listed, differs, links.err)
	}
	if listed, _ := links.refresh(working); listed {
		t.Error("the links were listed again without a change")
	}
}

func TestHostLinksRestrictsOnlyLayer2ToPoolInterfaces(t *testing.T) {
	links := hostLinks{all: []link{{name: "eth0", address: subnet4}, {name: "eth1", address: otherSubnet}}}
	links.restrictTo([]string{"eth1"})

	for mode, want := range map[lb.AnnounceMode]string{lb.AnnounceLayer2: "eth1", lb.AnnounceBGP: "eth0"} {
		if got := links.linkFor(VIP{Address: address4, Mode: mode}, "eth0"); got == nil || got.name != want {
			t.Errorf("%s: got link %+v, want %s", mode, got, want)
		}
	}
}
