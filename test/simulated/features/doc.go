// Package features follows single features through a whole fleet: hosted control planes, the largest
// Service, a locked IngressClass, and the migration of Services from another load balancer.
package features
