// Package wire exchanges length-prefixed JSON messages and file descriptors (SCM_RIGHTS) over a
// Unix socket. The peer must be root or the same user.
package wire
