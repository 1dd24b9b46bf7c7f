// Package cloud simulates the Foo Kubernetes Service in this process. It provides control planes,
// which are minimal API servers with TLS and token authentication, and infrastructure resources
// such as bastion hosts. State is saved to a file, so a restarted process serves the same control
// planes with the same certificates.
package cloud
