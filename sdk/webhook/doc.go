// Package webhook exposes the provider.Provider interface over HTTP, for providers that are not
// written in Go or cannot run in the controller's process. [Client] sends the requests, and
// [Handler] serves them.
//
//	POST <url>/describe   {"id": "…", "owner": "…", "spec": {…}}                          ▶ {"state": {…}}
//	POST <url>/ensure     {…, "desired": {"name": "…", "endpoint": {…}, "ports": […], …}} ▶ {"state": {…}}
//	POST <url>/targets    {…, "targets": [{"name": "…", "address": "…", "weight": 1}]}    ▶ {}
//	POST <url>/delete     {…}                                                             ▶ {}
//
// The requests and their fields correspond to the methods and types of package provider. The spec
// field is the spec of the provider object.
//
// A successful response has status 200. A failure has any other status and the body {"error":
// {"kind": "…", "message": "…"}}. The kind is NotFound if the load balancer is known not to
// exist, and Rejected if retrying will not help. All other kinds are retried. So are responses in
// any other format, such as a 404 from an HTTP proxy.
//
// Credentials are never sent. The server must have its own.
package webhook
