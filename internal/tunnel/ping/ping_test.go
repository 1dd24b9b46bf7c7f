package ping

import (
	"reflect"
	"testing"
)

func TestReplyIsReadAcrossVersions(t *testing.T) {
	limited := Reply{State: Serving, Limited: []AliasPort{{Index: 2, Port: 80}, {Index: 300, Port: 8443}}}
	for name, c := range map[string]struct {
		payload []byte
		want    Reply
	}{
		"current":                             {limited.Encode(), limited},
		"cut off":                             {Reply{State: Serving, CutOff: true}.Encode(), Reply{State: Serving, CutOff: true}},
		"cut off, as an older proxy reads it": {Reply{State: Serving, CutOff: true}.Encode()[:replyHeaderSize], Reply{State: Draining}},
		"older":                               {[]byte{byte(Serving), 0}, Reply{State: Serving}},
		"newer":                               {append(limited.Encode(), 1, 2, 3, 4), limited},
		"truncated":                           {limited.Encode()[:9], Reply{State: Serving, Limited: limited.Limited[:1]}},
	} {
		if got, ok := DecodeReply(c.payload); !ok || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}

	if size := len(Reply{Limited: make([]AliasPort, 1000)}.Encode()); size != MaxReplySize {
		t.Errorf("a full reply has %d bytes", size)
	}
}
