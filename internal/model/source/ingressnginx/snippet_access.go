package ingressnginx

import (
	"cmp"
	"errors"
	"slices"

	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/translate"
)

// accessDirective converts an nginx allow or deny directive in configuration-snippet to the client source
// ranges of the Ingress's rules. In nginx, the first match wins, but a rule has only an allow list and a deny
// list. It returns an error for directives that those lists cannot express.
func (s *snippetParser) accessDirective(d directive) error {
	switch {
	case len(d.args) != 1:
		return errDirectiveArguments
	case s.accessDecided:
		return nil
	case s.rule.SourceRanges != nil && d.name == "deny" && d.args[0] == "all":
		// The allow list comes first in nginx too, and already ends by denying all other clients.
		const warning = `The directive "deny all" has no effect beside an allow list, as in ingress-nginx; remove one of the two`
		s.problems.Add(feedback.ReasonSettingIgnored, warning)
		s.notes.Add(feedback.ReasonSettingIgnored, warning)
		return nil
	case s.rule.SourceRanges != nil:
		return errors.New("conflicts with the annotation allowlist-source-range; move its ranges there")
	case d.args[0] == "all":
		s.accessDecided = true
		return s.decideRemainingClients(d.name == "allow")
	}

	prefix, ok := translate.ParseRange(d.args[0])
	switch {
	case !ok:
		return errors.New("has an invalid range; use CIDRs such as 192.0.2.0/24")
	case len(s.allowed)+len(s.rule.DeniedSourceRanges) >= maxItems:
		return errors.New("exceeds the limit of 256 ranges; merge some")
	case d.name == "allow":
		s.allowed = append(s.allowed, prefix)
	case slices.ContainsFunc(s.allowed, prefix.Overlaps):
		return errors.New(`overlaps an earlier "allow"; use the annotations allowlist-source-range and denylist-source-range`)
	default:
		s.rule.DeniedSourceRanges = append(s.rule.DeniedSourceRanges, prefix.String())
	}
	return nil
}

// decideRemainingClients applies nginx's "allow all" or "deny all", which ends a list of access directives. "deny
// all" turns the earlier allow directives into an allow list, or denies every request if there were none.
func (s *snippetParser) decideRemainingClients(allow bool) error {
	switch {
	case s.rule.SatisfyAny && (allow || len(s.allowed) == 0):
		return errors.New("conflicts with the annotation satisfy; remove one of the two")
	case allow:
	case len(s.allowed) == 0:
		s.response = cmp.Or(s.response, denyAll())
	default:
		for _, prefix := range s.allowed {
			s.rule.SourceRanges = append(s.rule.SourceRanges, prefix.String())
		}
		slices.Sort(s.rule.SourceRanges)
		s.rule.SourceRanges = slices.Compact(s.rule.SourceRanges)
	}
	return nil
}
