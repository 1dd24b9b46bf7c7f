// Package replace tests the move of a Tenant to another cluster, under traffic. Both clusters have simulated nodes,
// and the same Pod ranges, as clusters from one template do. Package test/real/cluster tests it on kubeadm clusters.
package replace
