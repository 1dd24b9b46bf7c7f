package nft

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/netfilter/nl"
)

func TestCollectRepeatsDumpWithDuplicates(t *testing.T) {
	tests := map[string]struct {
		set Set
		// dumps has one letter for each key. The last dump repeats.
		dumps   []string
		want    string
		wantErr error
	}{
		"at rest":       {dumps: []string{"abc", "x"}, want: "abc"},
		"resized":       {dumps: []string{"aba", "cbb", "cba"}, want: "cba"},
		"never at rest": {dumps: []string{"aba"}, want: "ab", wantErr: nl.ErrInterrupted},
		"dynamic":       {set: Set{Timeout: time.Minute}, dumps: []string{"aba", "x"}, want: "ab"},
	}
	for name, test := range tests {
		synctest.Test(t, func(t *testing.T) {
			attempt := 0
			elements, err := collect(&test.set, func(visit func(Element)) error {
				for _, key := range []byte(test.dumps[min(attempt, len(test.dumps)-1)]) {
					visit(Element{Key: []byte{key}})
				}
				attempt++
				return nil
			})

			var got []byte
			for _, e := range elements {
				got = append(got, e.Key...)
			}
			if string(got) != test.want || !errors.Is(err, test.wantErr) {
				t.Errorf("%s: got %q and error %v, want %q and %v", name, got, err, test.want, test.wantErr)
			}
		})
	}
}
