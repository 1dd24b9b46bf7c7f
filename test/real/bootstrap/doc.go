// Package bootstrap follows the bootstrap guides on kubeadm nodes, with BIND as the DNS server.
// Fairlead runs in the cluster whose API it serves.
package bootstrap
