package lan

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"fairlead.dev/fairlead/test/framework/netns"
)

const metricsAddress = "127.0.0.1:9443"

// HTTPClient returns a client that opens a connection from a host for each request.
func HTTPClient(host *netns.Namespace) *http.Client {
	return &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DialContext: dialFrom(host), DisableKeepAlives: true}}
}

// Scrape reads /metrics or /readyz of the proxy or connector on a host.
func Scrape(ctx context.Context, host *netns.Namespace, path string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+metricsAddress+path, nil)
	if err != nil {
		return "", err
	}
	response, err := HTTPClient(host).Do(request)
	if err != nil {
		return "", fmt.Errorf("%s: %w", host.Name(), err)
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s of %s: %s: %s", path, host.Name(), response.Status, body)
	}
	return string(body), err
}
