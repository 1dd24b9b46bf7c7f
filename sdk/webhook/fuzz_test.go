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
	"fairlead.dev/fairlead/sdk/provider"
	"fairlead.dev/fairlead/sdk/webhook"
)

// checkingProvider is a stub Provider that validates its arguments.
type checkingProvider struct{ *testing.T }

func (a checkingProvider) checkRef(ref provider.Ref) {
	if ref.Owner == "" || ref.Object == nil {
		a.Errorf("got ref %+v, want an owner and an object", ref)
	}
}

func (a checkingProvider) Describe(_ context.Context, ref provider.Ref) (provider.State, error) {
	a.checkRef(ref)
	return provider.State{}, provider.ErrNotFound
}

func (a checkingProvider) Ensure(_ context.Context, w provider.Desired) (provider.State, error) {
	a.checkRef(w.Ref)
	return provider.State{ID: "x"}, nil
}

func (a checkingProvider) SetTargets(_ context.Context, ref provider.Ref, _ []provider.Target) error {
	a.checkRef(ref)
	return provider.Terminal("no")
}

func (a checkingProvider) Delete(_ context.Context, ref provider.Ref) error {
	a.checkRef(ref)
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
		h := webhook.Handler(checkingProvider{t}, func() provider.Object { return &api.FooLoadBalancer{} })
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/"+calls[int(call)%len(calls)], bytes.NewReader(text)))
		body := struct {
			Error *struct{ Kind, Message string }
		}{}
		if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil {
			t.Fatalf("invalid response %d %q: %v", w.Code, w.Body, err)
		}
		if (w.Code == http.StatusOK) != (body.Error == nil) || body.Error != nil && (body.Error.Kind == "" || body.Error.Message == "") {
			t.Errorf("unexpected response %d %q", w.Code, w.Body)
		}
	})
}

// For any response, the client must return either a state or a descriptive error.
func FuzzResponse(f *testing.F) {
	for _, text := range []string{
		`{"state":{"id":"x","ready":true,"targets":[{"name":"a","health":"Healthy"}]}}`, `{}`, `{"state":null}`, `{"error":{"kind":"NotFound","message":"gone"}}`, `{"error":{}}`, `null`, ``, `{"state":{"id":7}}`,
	} {
		for _, status := range []uint16{200, 404, 422, 500, 204} {
			f.Add(status, []byte(text))
		}
	}
	response := struct {
		status int
		text   []byte
	}{}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(response.status)
		_, _ = w.Write(response.text) // Some status codes do not allow a body.
	}))
	f.Cleanup(s.Close)
	c, err := webhook.New(webhook.Options{URL: s.URL})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, status uint16, text []byte) {
		response.status, response.text = 200+int(status)%400, text
		ref := provider.Ref{Owner: "o"}
		for call, err := range map[string]error{
			"targets": c.SetTargets(t.Context(), ref, nil), "delete": c.Delete(t.Context(), ref),
			"describe": second(c.Describe(t.Context(), ref)), "ensure": second(c.Ensure(t.Context(), provider.Desired{Ref: ref})),
		} {
			if err == nil && response.status != http.StatusOK {
				t.Errorf("%s treated status %d as success", call, response.status)
			}
			if err != nil && (err.Error() == "" || provider.IsTerminal(err) && errors.Is(err, provider.ErrNotFound)) {
				t.Errorf("%s returned unexpected error %q", call, err)
			}
		}
	})
}

func second(_ provider.State, err error) error { return err }
