package lb

import (
	"regexp"
	"testing"
)

func TestGuardsCoverTheContinuationsOfAStringPrefix(t *testing.T) {
	login := &Rule{Match: Match{PathType: PathPrefix, Path: "/login", StringPrefix: true}}
	for _, form := range []PathForm{EscapedPaths, DecodedPaths} {
		guard := regexp.MustCompile("^(?:" + form.spellings(&login.Match) + ")$")
		for path, want := range map[string]bool{"/LOGIN.php": true, "//login/x": true, "/logout": false} {
			if guard.MatchString(path) != want {
				t.Errorf("%s: match is %t, want %t", path, !want, want)
			}
		}
	}

	script := &Rule{Match: Match{PathType: PathPrefix, Path: "/Login.php"}}
	if !foldRule(login).overlaps(foldRule(script)) {
		t.Error("a string prefix does not overlap a path that continues it")
	}
}
