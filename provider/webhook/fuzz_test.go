package webhook_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"fairlead.dev/fairlead/examples/foo-provider/api"
	"fairlead.dev/fairlead/provider"
	"fairlead.dev/fairlead/provider/webhook"
)

// checkingProvider is a stub Provider that validates its arguments.
type asked struct{ *testing.T }

func (a asked) of(ref provider.Ref) {
	if ref.Owner == "" || ref.Object == nil {
		a.Errorf("got ref %+v, want an owner and an object", ref)
	}
}

func (a asked) Describe(_ context.Context, ref provider.Ref) (provider.State, error) {
	a.of(ref)
	return provider.State{}, provider.ErrNotFound
}

func (a asked) Ensure(_ context.Context, w provider.Wanted) (provider.State, error) {
	a.of(w.Ref)
	return provider.State{ID: "x"}, nil
}

func (a asked) SetTargets(_ context.Context, ref provider.Ref, _ []provider.Member) error {
	a.of(ref)
	return provider.Terminal("no")
}

func (a asked) Delete(_ context.Context, ref provider.Ref) error {
	a.of(ref)
	return nil
}

var calls = []string{"describe", "ensure", "targets", "delete"}

// For any request, the handler must send a well-formed response and must not call the provider
// without an owner.
func FuzzRequest(f *testing.F) {
	for _, text := range []string{
		`{"owner":"o","spec":{"maxConnections":7},"desired":{"name":"x","ports":[{"port":1}]},"targets":[{"name":"a","address":"::1"}]}`,
		`{"owner":"o","id":"x"}`, `{"owner":""}`, `{"owner":"o","spec":7}`, `{"owner":"o","desired":null}`, `{"owner":"o","spec":{"maxConnections":"7"}}`,
		`{"owner":"o","desired":{"ref":{"owner":""}}}`, `null`, `[]`, ``, `{"owner":"o"} and more`,
	} {
		for n := range calls {
			f.Add(uint8(n), []byte(text))
		}
	}
	f.Fuzz(func(t *testing.T, call uint8, text []byte) {
		h := webhook.Handler(asked{t}, func() provider.Object { return &api.FooLoadBalancer{} })
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/"+calls[int(call)%len(calls)], bytes.NewReader(text)))
		said := struct {
			Error *struct{ Kind, Message string }
		}{}
		if err := json.Unmarshal(w.Body.Bytes(), &said); err != nil {
			t.Fatalf("invalid response %d %q: %v", w.Code, w.Body, err)
		}
		if (w.Code == http.StatusOK) != (said.Error == nil) || said.Error != nil && (said.Error.Kind == "" || said.Error.Message == "") {
			t.Errorf("unexpected response %d %q", w.Code, w.Body)
		}
	})
}

// For any response, the client must return either a state or a descriptive error.
func FuzzAnswer(f *testing.F) {
	for _, text := range []string{
		`{"state":{"id":"x","ready":true,"targets":[{"name":"a","health":"Healthy"}]}}`, `{}`, `{"state":null}`, `{"error":{"kind":"NotFound","message":"gone"}}`, `{"error":{}}`, `null`, ``, `{"state":{"id":7}}`,
	} {
		for _, status := range []uint16{200, 404, 422, 500, 204} {
			f.Add(status, []byte(text))
		}
	}
	answers := struct {
		status int
		text   []byte
	}{}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(answers.status)
		_, _ = w.Write(answers.text) // Some status codes do not allow a body.
	}))
	f.Cleanup(s.Close)
	c, err := webhook.New(webhook.Options{URL: s.URL})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, status uint16, text []byte) {
		answers.status, answers.text = 200+int(status)%400, text
		ref := provider.Ref{Owner: "o"}
		for call, err := range map[string]error{
			"targets": c.SetTargets(t.Context(), ref, nil), "delete": c.Delete(t.Context(), ref),
			"describe": second(c.Describe(t.Context(), ref)), "ensure": second(c.Ensure(t.Context(), provider.Wanted{Ref: ref})),
		} {
			if err == nil && answers.status != http.StatusOK {
				t.Errorf("%s treated status %d as success", call, answers.status)
			}
			if err != nil && (err.Error() == "" || provider.IsTerminal(err) && errors.Is(err, provider.ErrNotFound)) {
				t.Errorf("%s returned unexpected error %q", call, err)
			}
		}
	})
}

func second(_ provider.State, err error) error { return err }
