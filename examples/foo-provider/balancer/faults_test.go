package balancer

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
)

// put sends settings to the fault injection API and returns the status code and body.
func put(t *testing.T, url, settings string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, url, strings.NewReader(settings))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

func TestControlAPIInjectsFaults(t *testing.T) {
	c := New(Options{Addresses: netip.MustParsePrefix("127.0.0.5/32")})
	defer c.Close()
	control := httptest.NewServer(c.Control())
	defer control.Close()
	set := func(faults string) {
		t.Helper()
		if code, body := put(t, control.URL, `{"applyDelay":"0s","faults":`+faults+`}`); code != http.StatusNoContent {
			t.Fatalf("%s: %d, %s", faults, code, body)
		}
	}
	spec := Spec{Ports: []Port{{freePort(t, "127.0.0.5"), 1}}}
	set(`{"Ensure":"halves"}`)
	if _, err := c.Ensure("", "owner", spec); !errors.Is(err, errPartial) {
		t.Fatalf("Ensure() = %v, want errPartial", err)
	}
	set(`{}`)
	i, err := c.Ensure("", "owner", spec)
	if err != nil || i.ID != "foo-1" {
		t.Fatalf("Ensure() = %q, %v, want foo-1", i.ID, err)
	}
	targets := func(want string) {
		t.Helper()
		i, err := c.Get(i.ID, "")
		got := ""
		for _, m := range i.Targets {
			got += fmt.Sprintf("%s:%v ", m.Address, m.Draining)
		}
		if err != nil || strings.TrimSpace(got) != want {
			t.Errorf("targets = %q, %v, want %q", got, err, want)
		}
	}
	one, two := Target{Address: "127.0.0.1"}, Target{Address: "127.0.0.2"}
	set(`{"SetTargets":"halves"}`)
	if err := c.SetTargets(i.ID, []Target{one, two}); !errors.Is(err, errPartial) {
		t.Errorf("SetTargets() = %v, want errPartial", err)
	}
	targets("127.0.0.1:false")
	set(`{"SetTargets":"forgets","Get":"fails"}`)
	if err := c.SetTargets(i.ID, []Target{two}); err != nil {
		t.Errorf("SetTargets() = %v, want nil", err)
	}
	if _, err := c.Get(i.ID, ""); !errors.Is(err, errTransient) {
		t.Errorf("Get() = %v, want errTransient", err)
	}
	set(`{"Get":"forgets","Ensure":"forgets","Delete":"refuses"}`)
	if _, err := c.Get(i.ID, ""); !errors.Is(err, ErrNotFound) {
		t.Errorf("Get() = %v, want ErrNotFound", err)
	}
	if same, err := c.Ensure(i.ID, "", Spec{}); err != nil || len(same.Spec.Ports) != 1 {
		t.Errorf("Ensure() = %+v, %v, want the ports unchanged", same, err)
	}
	if err := c.Delete(i.ID, ""); !errors.Is(err, ErrRejected) {
		t.Errorf("Delete() = %v, want ErrRejected", err)
	}
	set(`{}`)
	targets("127.0.0.1:false")
	set(`{"SetTargets":"hangs"}`)
	done := make(chan error, 1)
	go func() { done <- c.SetTargets(i.ID, []Target{two}) }()
	select {
	case err := <-done:
		t.Errorf("SetTargets() = %v, want it to hang", err)
	default:
	}
	set(`{}`)
	if err := <-done; err != nil {
		t.Errorf("SetTargets() after clearing the fault = %v, want nil", err)
	}
	targets("127.0.0.2:false")
	resp, err := http.Get(control.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if b, err := io.ReadAll(resp.Body); err != nil || string(b) != `{"applyDelay":"0s"}`+"\n" {
		t.Errorf("settings = %s, %v, want no delay and no faults", b, err)
	}
	for _, wrong := range []string{`{`, `{"applyDelay":"x"}`, `{"applyDelay":"-1s"}`, `{"applyDelay":"1s","faults":{"Set":"fails"}}`, `{"applyDelay":"1s","faults":{"Get":"x"}}`, `{"what":1}`} {
		if code, body := put(t, control.URL, wrong); code != http.StatusBadRequest || body == "" {
			t.Errorf("%s: %d, %q", wrong, code, body)
		}
	}
}
