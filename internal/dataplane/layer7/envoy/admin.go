package envoy

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"google.golang.org/protobuf/encoding/protodelim"
)

// admin is a client for Envoy's admin interface.
type admin struct {
	socket string
	client http.Client
}

// newAdmin returns a client for the admin interface that one Envoy process serves on a Unix socket.
func newAdmin(socket string) *admin {
	return &admin{
		socket: socket,
		client: http.Client{Transport: &http.Transport{
			DisableKeepAlives: true,
			DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return dialNoFollow(ctx, socket)
			},
		}},
	}
}

// call returns the body of a successful response. form may be nil.
func (a *admin) call(ctx context.Context, method, path string, form url.Values) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://envoy"+path, strings.NewReader(form.Encode()))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return a.do(request)
}

func (a *admin) do(request *http.Request) ([]byte, error) {
	response, err := a.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("failed to call %s in Envoy's admin interface: %s", request.URL.Path, response.Status)
	}
	return io.ReadAll(response.Body)
}

// runtime returns the values of the runtime keys that are set. These are Envoy's settings that can change
// without a new configuration. The proxy and the supervisor use them as switches, and to share state such as
// Envoy's memory limit and the phase of its replacement.
func (a *admin) runtime(ctx context.Context) (map[string]string, error) {
	body, err := a.call(ctx, http.MethodGet, "/runtime", nil)
	if err != nil {
		return nil, err
	}
	var runtime struct {
		Entries map[string]struct {
			Value string `json:"final_value"`
		} `json:"entries"`
	}
	if err := json.Unmarshal(body, &runtime); err != nil {
		return nil, fmt.Errorf("failed to read Envoy's runtime keys: %w", err)
	}

	values := make(map[string]string, len(runtime.Entries))
	for key, entry := range runtime.Entries {
		values[key] = entry.Value
	}
	return values, nil
}

// heap returns the allocated bytes. Unlike heapStat, it is current, and cheap to read.
func (a *admin) heap(ctx context.Context) (int64, error) {
	body, err := a.call(ctx, http.MethodGet, "/memory", nil)
	if err != nil {
		return 0, err
	}
	var memory struct {
		Allocated int64 `json:"allocated,string"`
	}
	err = json.Unmarshal(body, &memory)
	return memory.Allocated, err
}

// modifyRuntime sets runtime keys. An empty value removes its key.
func (a *admin) modifyRuntime(ctx context.Context, changes map[string]string) error {
	const keysPerRequest = 2000 // Envoy accepts a body of 1 MiB.
	for keys := range slices.Chunk(slices.Sorted(maps.Keys(changes)), keysPerRequest) {
		form := url.Values{}
		for _, key := range keys {
			form.Set(key, changes[key])
		}
		if _, err := a.call(ctx, http.MethodPost, "/runtime_modify", form); err != nil {
			return err
		}
	}
	return nil
}

// counters returns the counters whose names match the regular expression. Envoy visits all filter chains
// once for each type of statistic, and applies no change meanwhile, so each call asks for one type.
func (a *admin) counters(ctx context.Context, filter string) (map[string]float64, error) {
	return a.queryStats(ctx, url.Values{"filter": {filter}, "type": {"Counters"}})
}

// gauges is like counters.
func (a *admin) gauges(ctx context.Context, filter string) (map[string]float64, error) {
	return a.queryStats(ctx, url.Values{"filter": {filter}, "type": {"Gauges"}})
}

// queryStats returns the values of the Envoy statistics that query selects, by name.
func (a *admin) queryStats(ctx context.Context, query url.Values) (map[string]float64, error) {
	body, err := a.call(ctx, http.MethodGet, "/stats?"+query.Encode(), nil)
	if err != nil {
		return nil, err
	}
	stats := map[string]float64{}
	lines := bufio.NewScanner(bytes.NewReader(body))
	for lines.Scan() {
		name, text, _ := strings.Cut(lines.Text(), ": ")
		if value, err := strconv.ParseFloat(text, 64); err == nil {
			stats[name] = value
		}
	}
	return stats, lines.Err()
}

// metrics returns the statistics whose names match the regular expression. Envoy's other formats hide
// the values of a histogram that is a candidate for eviction.
func (a *admin) metrics(ctx context.Context, filter string) ([]*dto.MetricFamily, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://envoy/stats/prometheus?filter="+url.QueryEscape(filter), nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", string(expfmt.NewFormat(expfmt.TypeProtoDelim)))
	body, err := a.do(request)
	if err != nil {
		return nil, err
	}

	var families []*dto.MetricFamily
	decoder := protodelim.UnmarshalOptions{MaxSize: int64(len(body))}
	reader := bytes.NewReader(body)
	for reader.Len() > 0 {
		family := &dto.MetricFamily{}
		if err := decoder.UnmarshalFrom(reader, family); err != nil {
			return nil, err
		}
		families = append(families, family)
	}
	return families, nil
}

// processID returns a text that changes when Envoy restarts, because it then creates its socket again.
func (a *admin) processID() (string, error) {
	info, err := os.Lstat(a.socket)
	if err != nil {
		return "", err
	}
	return strconv.FormatInt(info.ModTime().UnixMilli(), 36), nil
}

// warmed is like listening for an Envoy whose workers have started. It reads no statistics, which would
// delay an update by a visit to every filter chain.
func (a *admin) warmed(ctx context.Context) (bool, error) {
	body, err := a.call(ctx, http.MethodGet, "/init_dump?mask=listener", nil)
	// The list has an entry for each warming listener, and is omitted if it is empty.
	return err == nil && !bytes.Contains(body, []byte(`"unready_targets_dumps"`)), err
}

// listening reports whether all listeners accept connections. Envoy acknowledges them before that.
func (a *admin) listening(ctx context.Context) (bool, error) {
	stats, err := a.gauges(ctx, "^listener_manager")
	return stats["listener_manager.workers_started"] == 1 && stats["listener_manager.total_listeners_warming"] == 0, err
}
