package apiretry

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
)

// Outcomes of a request other than a status code.
const (
	outcomeRefused = iota
	outcomeLost
	outcomeStalled
)

// flakyCreates answers each create of the Namespace "a" with the next outcome.
type flakyCreates struct{ outcomes []int }

func (s *flakyCreates) RoundTrip(r *http.Request) (*http.Response, error) {
	code := http.StatusOK
	if r.Method != http.MethodGet || r.URL.Path != "/api/v1/namespaces/a" {
		code, s.outcomes = s.outcomes[0], s.outcomes[1:]
		if sent, _ := io.ReadAll(r.Body); len(sent) == 0 {
			code = http.StatusBadRequest
		}
	}

	body := ""
	switch code {
	case outcomeRefused:
		return nil, syscall.ECONNREFUSED
	case outcomeLost:
		return nil, io.EOF
	case outcomeStalled:
		<-r.Context().Done()
		return nil, r.Context().Err()
	case http.StatusOK:
		body = `{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a", "uid": "stored"}}`
	case http.StatusConflict:
		body = `{"apiVersion": "v1", "kind": "Status", "status": "Failure", "reason": "AlreadyExists", "details": {"name": "a"}}`
	}
	header := http.Header{"Content-Type": {"application/json"}}
	return &http.Response{StatusCode: code, Header: header, Body: io.NopCloser(strings.NewReader(body))}, nil
}

func TestCommandRetriesOnlyTemporaryFailures(t *testing.T) {
	for name, c := range map[string]struct {
		outcomes []int
		want     metav1.StatusReason
	}{
		"overload":          {outcomes: []int{429, 500, 503, outcomeStalled, 200}},
		"restart":           {outcomes: append(slices.Repeat([]int{outcomeRefused}, 35), 403, 404, 200)},
		"lost response":     {outcomes: []int{outcomeLost, 409}},
		"error after write": {outcomes: []int{504, 409}},
		"existing object":   {outcomes: []int{outcomeRefused, 429, 409}, want: metav1.StatusReasonAlreadyExists},
		"forbidden":         {outcomes: []int{403}, want: metav1.StatusReasonForbidden},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			cfg := &rest.Config{Host: "https://hub.example.com", Transport: &flakyCreates{c.outcomes}, QPS: -1}
			core := corev1client.NewForConfigOrDie(WithRetries(cfg, Command{OnRetry: func(error) {}}))

			got, err := core.Namespaces().Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "a"}}, metav1.CreateOptions{})
			if apierrors.ReasonForError(err) != c.want || (c.want == "" && got.UID != "stored") {
				t.Errorf("%s: got UID %q and error %v, want reason %q", name, got.UID, err, c.want)
			}
		})
	}
}

func TestCommandWaitsOnlyForServerThatHasAnswered(t *testing.T) {
	for first, wantError := range map[int]bool{outcomeRefused: true, http.StatusServiceUnavailable: false} {
		synctest.Test(t, func(t *testing.T) {
			outcomes := slices.Concat([]int{first}, slices.Repeat([]int{outcomeRefused}, 35), []int{http.StatusOK})
			cfg := &rest.Config{Host: "https://hub.example.com", Transport: &flakyCreates{outcomes}, QPS: -1}
			core := corev1client.NewForConfigOrDie(WithRetries(cfg, Command{OnRetry: func(error) {}, Contact: &Contact{}}))

			start := time.Now()
			_, err := core.Namespaces().Create(t.Context(), &corev1.Namespace{}, metav1.CreateOptions{})
			if (err != nil) != wantError || (wantError && time.Since(start) > 10*time.Second) {
				t.Errorf("first outcome %d: got %v after %s", first, err, time.Since(start))
			}
		})
	}
}
