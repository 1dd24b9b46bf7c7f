package ingressnginx

import (
	"regexp"
	"strconv"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	maxConnectSeconds  = 600
	defaultIdleSeconds = 3600
	nginxIdleSeconds   = 60
	maxIdleSeconds     = 720 * 3600
)

var (
	nginxTimePattern = regexp.MustCompile(`^([1-9]\d{0,9})([smhd]?)$`)
	secondsPerUnit   = map[string]int64{"": 1, "s": 1, "m": 60, "h": 3600, "d": 24 * 3600}
)

// parseTimeouts reads the ingress-nginx annotations for timeouts toward the backend. nginx has separate read
// and send timeouts, and Fairlead applies the longer one to both. If that lengthens a short read timeout, it
// records the difference from ingress-nginx.
func (p *parser) parseTimeouts() {
	p.backend.ConnectTimeout = seconds(p.takeSeconds("proxy-connect-timeout", maxConnectSeconds))

	// A rule has one idle timeout for both directions.
	read := p.takeSeconds("proxy-read-timeout", maxIdleSeconds)
	send := p.takeSeconds("proxy-send-timeout", maxIdleSeconds)
	p.rule.IdleTimeout = seconds(max(read, send))
	if read > 0 && read < send && read < nginxIdleSeconds {
		p.differ(DifferenceReadTimeout)
	}
}

// takeSeconds returns the value of an annotation but at most limit, or 0 if it is unset or invalid.
func (p *parser) takeSeconds(name string, limit int) int {
	return parseSeconds(p.takeText(name, nginxTimePattern, "a number of seconds"), limit)
}

// parseSeconds converts a time such as 90 or 2h. It returns at most limit, and 0 if text is invalid.
func parseSeconds(text string, limit int) int {
	parts := nginxTimePattern.FindStringSubmatch(text)
	if parts == nil {
		return 0
	}
	number, _ := strconv.ParseInt(parts[1], 10, 64) // The pattern rules out an error.
	return int(min(number*secondsPerUnit[parts[2]], int64(limit)))
}

// extendIdleTimeout applies a timeout directive in a snippet, such as grpc_read_timeout. A rule has only one
// timeout for silent requests, which covers both directions, so the directive can raise it but never lower it.
// It ignores other directives.
func (s *settings) extendIdleTimeout(d directive) {
	if len(d.args) != 1 || (!strings.HasSuffix(d.name, "_read_timeout") && !strings.HasSuffix(d.name, "_send_timeout")) {
		return
	}

	current := defaultIdleSeconds
	if s.rule.IdleTimeout != nil {
		current = int(s.rule.IdleTimeout.Seconds())
	}
	if wanted := parseSeconds(d.args[0], maxIdleSeconds); wanted > current {
		s.rule.IdleTimeout = seconds(wanted)
	}
}

// seconds returns nil for 0, which selects the Route's default.
func seconds(n int) *metav1.Duration {
	if n == 0 {
		return nil
	}
	return &metav1.Duration{Duration: time.Duration(n) * time.Second}
}
