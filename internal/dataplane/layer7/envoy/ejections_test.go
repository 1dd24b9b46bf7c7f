package envoy

import (
	"fmt"
	"testing"
	"time"
)

func TestParseEjection(t *testing.T) {
	for line, want := range map[string]string{
		"http/blue/shared/80-ab::10.0.0.7:80::health_flags::/failed_outlier_check\n":  "{blue shared/80-ab} 10.0.0.7:80",
		"retry/blue/shop/web:80::[fd00::7]:80::health_flags::/failed_outlier_check\n": "{blue shop/web:80} [fd00::7]:80",
		"http/blue/a::[b::10.0.0.7:80::health_flags::/pending/failed_outlier_check\n": "{blue a::[b} 10.0.0.7:80",
		"http/blue/web::10.0.0.7:80::health_flags::healthy\n":                         "",
		"http/blue/web::10.0.0.7:80::hostname::health_flags::/failed_outlier_check\n": "",
	} {
		var got string
		if id, endpoint, isEjected := parseEjection(line); isEjected {
			got = fmt.Sprint(id, " ", endpoint)
		}
		expectEqual(t, line, got, want)
	}
}

func TestSlowReadHidesNoEjection(t *testing.T) {
	if pause := ejectionPause(time.Second); pause >= ejectionTime {
		t.Errorf("the next read is due after %v, but an ejection may last only %v", pause, ejectionTime)
	}
}
