package ingress

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	maxConnectSeconds = 600
	maxIdleSeconds    = 720 * 3600
)

func (p *parser) parseTimeouts() {
	connect := p.takeInt("proxy-connect-timeout", intRange{min: 1, max: maxConnectSeconds})
	p.connectTimeout = seconds(connect)

	// A rule has one idle timeout for both directions.
	read := p.takeInt("proxy-read-timeout", intRange{min: 1, max: maxIdleSeconds})
	send := p.takeInt("proxy-send-timeout", intRange{min: 1, max: maxIdleSeconds})
	p.rule.IdleTimeout = seconds(max(read, send))
}

// seconds returns nil for 0, which selects the Route's default.
func seconds(n int) *metav1.Duration {
	if n == 0 {
		return nil
	}
	return &metav1.Duration{Duration: time.Duration(n) * time.Second}
}
