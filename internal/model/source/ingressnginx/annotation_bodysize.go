package ingressnginx

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// sizePattern limits the digits, so that a size cannot overflow.
var sizePattern = regexp.MustCompile(`^(?i)(\d{1,15}|\d{1,9}[kmg])$`)

func (p *parser) parseBodySize() {
	text := p.takeText("proxy-body-size", sizePattern, "a size such as 8m")
	if text != "" {
		p.rule.MaxBodyBytes = sizeInBytes(text)
		p.setsBodySize = true
	}
}

// sizeInBytes converts an nginx size such as 8m to bytes. text must match sizePattern.
func sizeInBytes(text string) int64 {
	text = strings.ToLower(text)
	digits := strings.TrimRight(text, "kmg")
	number, _ := strconv.ParseInt(digits, 10, 64) // sizePattern rules out an error.

	switch strings.TrimPrefix(text, digits) {
	case "k":
		return number << 10
	case "m":
		return number << 20
	case "g":
		return number << 30
	}
	return number
}

var switchPattern = regexp.MustCompile(`^(on|off)$`)

// parseBuffering must run after parseBackendProtocol.
func (p *parser) parseBuffering() {
	isGRPC := p.backend.Protocol == v1alpha1.BackendHTTP2 || p.backend.Protocol == v1alpha1.BackendHTTP2TLS
	p.rule.BufferBody = p.takeText("proxy-request-buffering", switchPattern, `"on" or "off"`) != "off" && !isGRPC
}

// switchBuffering applies the directive proxy_request_buffering, and ignores all others.
func (s *settings) switchBuffering(d directive) {
	if d.name == "proxy_request_buffering" && slices.Equal(d.args, []string{"off"}) {
		s.rule.BufferBody = false
	}
}
