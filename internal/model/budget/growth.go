package budget

import (
	"maps"
	"slices"
	"sort"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
)

// MaxGrowthBytes limits the Growth of a rule.
const MaxGrowthBytes = 256 << 10

// FreeGrowthBytes is the growth from which a request needs more than the limits of a plain one. It has room
// for one copy of the headers, or four of the URL.
const FreeGrowthBytes = lb.MaxHeaderBytes + lb.MaxPathBytes

const (
	// saturated keeps the size of a chain of templates from overflowing.
	saturated = 1 << 40
)

// Growth returns the most bytes that all stages of a rule together add to one request, to its copies and to
// its response. The templates must be valid.
func Growth(rule *lb.Rule) int64 {
	if rule.ExternalAuth != nil {
		return HeldGrowth(rule) + lb.MaxAuthenticatorTemplateBytes
	}
	return HeldGrowth(rule)
}

// HeldGrowth is Growth without the subrequest to an authenticator, which has ended when the request reaches a backend.
func HeldGrowth(rule *lb.Rule) int64 { return growthOf(rule, lb.MaxHeaderBytes) }

// SmallRequestBytes returns a size of the path and headers up to which a request grows by less than
// FreeGrowthBytes. It is 0 if the rule adds that much to any request.
func SmallRequestBytes(rule *lb.Rule) int64 {
	const step = 1 << 10
	tooLarge := func(i int) bool { return growthOf(rule, int64(i+1)*step) >= FreeGrowthBytes }
	return step * int64(sort.Search(lb.MaxHeaderBytes/step, tooLarge))
}

func growthOf(rule *lb.Rule, requestBytes int64) int64 {
	largest := growthWith(rule, lb.ShareHeaders{}, requestBytes)
	for _, share := range rule.Split {
		if share.Headers != nil {
			largest = max(largest, growthWith(rule, *share.Headers, requestBytes))
		}
	}
	return largest
}

// ExtraRequests returns how many further requests each request of a rule counts as in the data plane's limits.
// A rule that copies many headers, or mirrors its requests, needs more of Envoy's memory for each (see
// Growth).
func ExtraRequests(rule *lb.Rule) int {
	const bytesPerRequest = 24 << 10

	growth := HeldGrowth(rule)
	if growth < FreeGrowthBytes {
		return 0
	}
	return int(growth / bytesPerRequest)
}

// growthWith estimates the most bytes that a rule can add to a request with requestBytes of headers and to its
// response, including the copies for mirrors. share holds the header changes of the chosen backend. The changes are
// applied in Envoy's order, because a later one can copy the result of an earlier one.
func growthWith(rule *lb.Rule, share lb.ShareHeaders, requestBytes int64) int64 {
	r := &request{headerBytes: requestBytes, uriBytes: min(requestBytes, lb.MaxPathBytes)}
	if auth := rule.ExternalAuth; auth != nil && auth.GRPC { // It can add to the query.
		r.uriBytes = requestBytes
	}

	total := size{}
	forwarded := size{}
	forwarded.add(r.changeHeaders(share.Request))
	forwarded.add(r.changeHeaders(rule.RequestHeaders))
	forwarded[constant] += r.rewrite(rule)
	for range 1 + len(rule.Mirrors) {
		total.add(forwarded)
	}
	total[constant] += int64(len(rule.Mirrors)) * length(rule.MirrorHostname)

	if pages := rule.ErrorPages; pages != nil {
		total.add(r.expand("${header.accept}${uri}${uri}")) // The data plane's own headers for the page.
		total.add(r.changeHeaders(lb.HeaderChanges{Set: pages.SetHeaders}))
	}

	total.add(r.addedBy(share.Response))
	r.countResponse(total, rule)
	return total.bytes(requestBytes)
}

// size is the length of a text. It holds the number of copies of each header of the original request, and
// under the key constant all other bytes.
type size map[string]int64

const constant = ""

func (s size) add(other size) {
	for key, n := range other {
		s[key] = min(s[key]+n, saturated)
	}
}

// bytes returns the worst case. Headers share one limit, so a client gains most by filling the one with
// the most copies. An authenticator's headers count toward that limit, but those of a certificate do not.
func (s size) bytes(headerBytes int64) int64 {
	var sent, certificate int64
	for name, copies := range s {
		switch {
		case strings.HasPrefix(name, "ssl-client-"):
			certificate = max(certificate, copies)
		case name != constant:
			sent = max(sent, copies)
		}
	}
	return s[constant] + (sent+certificate)*headerBytes
}

// request describes the largest request after some stages.
type request struct {
	headerBytes int64
	uriBytes    int64
	changed     map[string]size
}

func (r *request) header(name string) size {
	if s, ok := r.changed[name]; ok {
		return s
	}
	return size{name: 1}
}

func (r *request) expand(template lb.Template) size {
	parts, _ := template.Parts()
	result := size{}
	for _, part := range parts {
		result.add(r.value(part))
	}
	return result
}

// value returns an upper bound for the length of one part of a template, after it is expanded for this request.
func (r *request) value(part lb.TemplatePart) size {
	if part.IsShort() {
		return size{constant: lb.MaxShortValueBytes}
	}
	switch part.Variable {
	case "":
		return size{constant: length(part.Text)}
	case lb.VariableUser:
		return size{constant: 3 * lb.MaxUserBytes} // Three bytes replace an invalid one.
	case lb.VariablePath, lb.VariableURI, lb.VariableQuery:
		return size{constant: r.uriBytes}
	case lb.VariableHeader:
		return r.header(strings.ToLower(part.Name))
	default: // A variable whose length is unknown never fits.
		return size{constant: saturated}
	}
}

func (r *request) line(h lb.Header) size {
	if !h.Template {
		return size{constant: length(h.Name, h.Value)}
	}
	result := r.expand(lb.Template(h.Value))
	result[constant] += length(h.Name)
	return result
}

// addedBy returns an upper bound for the size of the header lines that changes sets or adds.
func (r *request) addedBy(changes lb.HeaderChanges) size {
	if len(changes.Set)+len(changes.Add) == 0 {
		return nil
	}

	added := size{}
	for _, h := range slices.Concat(changes.Set, changes.Add) {
		added.add(r.line(h))
	}
	return added
}

// changeHeaders returns the size of the headers that one set of changes adds, and records their new sizes in r.
// Templates in later sets can copy those headers, but templates in the same set see the previous values.
func (r *request) changeHeaders(changes lb.HeaderChanges) size {
	if len(changes.Set)+len(changes.Add) == 0 {
		return nil
	}

	if r.changed == nil {
		r.changed = map[string]size{}
	}
	before := &request{uriBytes: r.uriBytes, changed: maps.Clone(r.changed)}
	for _, h := range changes.Set {
		// A request that is not forwarded keeps the previous value.
		larger := before.line(h)
		for key, n := range r.header(h.Name) {
			larger[key] = max(larger[key], n)
		}
		r.changed[h.Name] = larger
	}
	for _, h := range changes.Add {
		both := before.line(h)
		both.add(r.header(h.Name))
		r.changed[h.Name] = both
	}
	return before.addedBy(changes)
}

// rewrite returns what the rule adds to the URL of a request or redirect.
func (r *request) rewrite(rule *lb.Rule) int64 {
	added := 3 * length(rule.RewritePath, rule.RewritePrefix) // Some characters are percent-encoded.
	if rule.PathType == lb.PathRegex {
		copies := groupReferences(rule.RewritePath)
		added += int64(max(copies-1, 0)) * r.uriBytes
	}
	r.uriBytes += added
	return added + length(rule.RewriteHostname)
}

// groupReferences counts $1 to $9. It runs for every rule, so it does not allocate. Each reference in a
// rewritten path can repeat the whole path of a request.
func groupReferences(path string) (count int) {
	for i := 1; i < len(path); i++ {
		if path[i-1] == '$' && '1' <= path[i] && path[i] <= '9' {
			count++
		}
	}
	return count
}

// countResponse increases added by the most bytes that the rule can add to one response. It is part of
// Growth, which bounds how much a tenant's rule can enlarge a request and its response in the shared Envoy.
func (r *request) countResponse(added size, rule *lb.Rule) {
	added.add(r.addedBy(rule.ResponseHeaders))
	if rule.Response != nil {
		added.add(r.expand(rule.Response.Location))
		added[constant] += length(rule.Response.Body)
	}
	if rule.Redirect != nil {
		added[constant] += lb.MaxPathBytes
	}
	if cors := rule.CORS; cors != nil {
		added.add(r.expand("${header.origin}"))
		added[constant] += length(cors.AllowMethods, cors.AllowHeaders, cors.ExposeHeaders)
	}

	// Each header gets at most one rewrite for each target.
	longest := map[lb.RewriteTarget]int64{}
	for _, rewrite := range rule.ResponseRewrites {
		longest[rewrite.Target] = max(longest[rewrite.Target], r.expand(rewrite.To).bytes(r.headerBytes))
	}
	added[constant] += longest[lb.RewriteLocation]
	added[constant] += lb.MaxHeaderCount * (longest[lb.RewriteCookiePath] + longest[lb.RewriteCookieDomain])
}

func length(texts ...string) (bytes int64) {
	for _, text := range texts {
		bytes += int64(len(text))
	}
	return bytes
}
