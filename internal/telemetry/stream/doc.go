// Package stream carries traffic data between proxies, the manager, agents and users.
//
// A stream is a WebSocket with JSON messages. It passes through an API server's Service proxy, so it
// needs no network path that Fairlead does not already have.
//
// The Service proxy does not tell the server who the client is, and a client must not reveal its own
// credentials. The client therefore requests a token for a ServiceAccount without permissions. The
// token's audience names the data, and an admission policy refuses the token unless the client may
// read that data. The server only verifies the token. This works with every kind of authentication,
// and writes nothing to etcd. The policies are in config/rbac/*/traffic.yaml.
//
// Start at Client.Run and Server.HTTPHandler.
package stream
