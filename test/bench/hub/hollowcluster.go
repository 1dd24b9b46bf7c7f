package main

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/netip"
	"path"
	"strconv"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
)

// hollowCluster is an http.RoundTripper that stands in for the API server of a simulated tenant.
// The cluster has a UID and Nodes, and is otherwise empty.
type hollowCluster struct {
	name        string
	nodes       []*v1.Node
	nodeChanges chan watchEvent
}

type watchEvent struct {
	Type   watch.EventType `json:"type"`
	Object any             `json:"object"`
}

func newHollowCluster(name string, nodes []netip.Addr) *hollowCluster {
	c := &hollowCluster{name: name, nodeChanges: make(chan watchEvent, 1)}
	for i, address := range nodes {
		node := "node-" + strconv.Itoa(i)
		c.nodes = append(c.nodes, &v1.Node{
			TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Node"},
			ObjectMeta: metav1.ObjectMeta{Name: node, UID: types.UID(name + "-" + node), ResourceVersion: "1"},
			Status: v1.NodeStatus{
				Addresses:  []v1.NodeAddress{{Type: v1.NodeInternalIP, Address: address.String()}},
				Conditions: []v1.NodeCondition{{Type: v1.NodeReady, Status: v1.ConditionTrue}},
			},
		})
	}
	return c
}

// deleteNode tells the agent that one Node is gone. Call it at most once.
func (c *hollowCluster) deleteNode() {
	c.nodeChanges <- watchEvent{Type: watch.Deleted, Object: c.nodes[0]}
}

func (c *hollowCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	response := &http.Response{
		StatusCode: http.StatusOK,
		Header:     http.Header{"Content-Type": {"application/json"}},
		Body:       http.NoBody,
		Request:    r,
	}

	switch {
	case r.URL.Query().Has("watch"):
		reader, writer := io.Pipe()
		go func() { writer.CloseWithError(c.serveWatch(writer, r)) }()
		response.Body = reader
	case r.URL.Path == "/api/v1/namespaces/kube-system":
		body, err := json.Marshal(&v1.Namespace{ObjectMeta: metav1.ObjectMeta{UID: types.UID(c.name)}})
		if err != nil {
			return nil, err
		}
		response.Body = io.NopCloser(bytes.NewReader(body))
	default:
		response.StatusCode = http.StatusNotFound
	}
	return response, nil
}

// serveWatch answers an informer's streaming list, until the request is canceled.
func (c *hollowCluster) serveWatch(w io.Writer, r *http.Request) error {
	kinds := map[string]metav1.TypeMeta{
		"nodes":          {APIVersion: "v1", Kind: "Node"},
		"pods":           {APIVersion: "v1", Kind: "Pod"},
		"services":       {APIVersion: "v1", Kind: "Service"},
		"endpointslices": {APIVersion: "discovery.k8s.io/v1", Kind: "EndpointSlice"},
	}
	resource := path.Base(r.URL.Path)

	var events []watchEvent
	var changes <-chan watchEvent
	if resource == "nodes" {
		changes = c.nodeChanges
		for _, node := range c.nodes {
			events = append(events, watchEvent{Type: watch.Added, Object: node})
		}
	}
	events = append(events, watchEvent{Type: watch.Bookmark, Object: &metav1.PartialObjectMetadata{
		TypeMeta:   kinds[resource],
		ObjectMeta: metav1.ObjectMeta{ResourceVersion: "1", Annotations: map[string]string{metav1.InitialEventsAnnotationKey: "true"}},
	}})

	for {
		for _, event := range events {
			if err := json.NewEncoder(w).Encode(event); err != nil {
				return err
			}
		}
		select {
		case <-r.Context().Done():
			return r.Context().Err()
		case change := <-changes:
			events = []watchEvent{change}
		}
	}
}
