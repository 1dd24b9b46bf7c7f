//go:build !linux

package testkit

import "syscall"

// procAttr only sets the process group. Without Linux's parent death signal, children outlive a
// killed parent.
func procAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
