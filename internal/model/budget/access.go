package budget

import "fairlead.dev/fairlead/internal/model/lb"

const (
	authenticationBytes = 1 << 10
	// passwordServiceBytes is the retry policy that a rule with a password has for its checks.
	passwordServiceBytes = 1 << 10
	// clientLimitsBytes is large because each rule has its own instance of the filter.
	clientLimitsBytes = 16 << 10
	// reservationBytes is the filter with which large requests reserve their Growth.
	reservationBytes = 8 << 10
	// headerAliasesBytes is a filter's settings with a short expression for lb.Rule.HeaderAliases.
	headerAliasesBytes = 10 << 10
	// escapedBytes is the size of the longest escape in JSON, the format of the proxy's instructions.
	escapedBytes = 6
)

// accessBytes returns the memory for a rule's denied ranges, authentication, client limits, header
// aliases, reservations and response rewrites.
func accessBytes(rule *lb.Rule) int64 {
	bytes := int64(len(rule.DeniedSources)) * itemBytes
	if rule.Authenticates() {
		bytes += authenticationBytes + textBytes(rule.Audience())
	}
	if rule.BasicAuth != nil {
		bytes += passwordServiceBytes + escapedBytes*textBytes(rule.BasicAuth.Realm)
	}
	if rule.ClientLimits != nil {
		bytes += clientLimitsBytes + int64(len(rule.ClientLimits.Exempt))*itemBytes
	}
	if aliases := rule.HeaderAliases(); aliases != "" {
		bytes += headerAliasesBytes + int64(len(aliases))*(instructionBytes+dfaStateBytes)
	}
	if ExtraRequests(rule) > 0 {
		bytes += reservationBytes
	}
	if rule.ErrorPages != nil { // The route of the page has its own.
		bytes += reservationBytes
	}
	if len(rule.ResponseRewrites) > 0 { // They use the same filter as client limits.
		bytes += clientLimitsBytes
	}
	for _, rewrite := range rule.ResponseRewrites {
		bytes += itemBytes + escapedBytes*textBytes(string(rewrite.From), string(rewrite.To))
	}
	return bytes
}
