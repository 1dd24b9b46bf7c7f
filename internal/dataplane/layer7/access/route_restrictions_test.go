package access

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestQuestionObeysRestrictionsWithConditions(t *testing.T) {
	is := func(name, value string) []lb.HeaderMatch { return []lb.HeaderMatch{{Name: name, Value: value}} }
	like := func(value string) []lb.HeaderMatch { return []lb.HeaderMatch{{Name: "b", Value: value, Regex: true}} }

	for name, c := range map[string]struct {
		match   lb.Match
		refused bool
	}{
		"method":           {lb.Match{Method: http.MethodGet}, true},
		"other method":     {lb.Match{Method: http.MethodPost}, false},
		"header":           {lb.Match{Headers: is("b", "2")}, true},
		"other value":      {lb.Match{Headers: is("b", "3")}, false},
		"missing header":   {lb.Match{Headers: is("c", "2")}, false},
		"host":             {lb.Match{Headers: is("host", "shop.test")}, true},
		"expression":       {lb.Match{Headers: like(`\d`)}, true},
		"other expression": {lb.Match{Headers: like(`\D`)}, false},
		"query":            {lb.Match{Query: is("a", "1")}, true},
		"other query":      {lb.Match{Query: is("a", "2")}, false},
	} {
		c.match.PathType = lb.PathPrefix
		c.match.Path = "/oauth2"
		f := newFixture(t)
		f.publish(
			lb.Rule{Match: c.match, Sources: faraway, Backend: authBackend},
			lb.Rule{Match: prefixMatch("/"), Backend: authBackend})

		question := newQuestion()
		question.Header.Set("B", "2")
		_, err := f.route(question)
		f.equal(name+": refused", err != nil, c.refused)
	}
}

func TestQuestionObeysGuards(t *testing.T) {
	f := newFixture(t)
	f.publish(
		lb.Rule{Match: prefixMatch("/admin"), Sources: faraway, Backend: authBackend},
		lb.Rule{Match: prefixMatch("/"), Backend: authBackend})

	for path, refused := range map[string]bool{
		"/ADMIN":         true,
		"/admin;x":       true,
		"/admin%2Fx":     true,
		"/%61dmin":       true,
		"/./admin":       true,
		"/administrator": false,
		"/check/a%2Fb":   false,
	} {
		_, err := f.route(httptest.NewRequest(http.MethodGet, "http://shop.test"+path, nil))
		f.equal(path+": refused", err != nil, refused)
	}
}

func TestQuestionGetsTheHeaderChangesOfItsRule(t *testing.T) {
	share := &lb.ShareHeaders{Request: lb.HeaderChanges{Remove: []string{"x-group"}}}
	f := newFixture(t)
	f.publish(lb.Rule{
		Match: prefixMatch("/"),
		Split: []lb.Share{{Backend: authBackend, Weight: 1, Headers: share}},
		RequestHeaders: lb.HeaderChanges{
			Remove: []string{"x-role"},
			Set:    []lb.Header{{Name: "x-target", Value: "${uri}", Template: true}},
			Add:    []lb.Header{{Name: "via", Value: "rule"}},
		},
	})

	question := newQuestion()
	for _, name := range []string{"X-Role", "X_Role", "X-Target", "X.Target", "X_Group", "Via"} {
		question.Header.Set(name, "client")
	}
	_, err := f.route(question)
	f.must(err)
	f.equal("headers", question.Header, http.Header{"X-Target": {"/oauth2/auth?a=1"}, "Via": {"client", "rule"}})
}
