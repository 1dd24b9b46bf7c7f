package testkit

import "syscall"

// procAttr makes the kernel kill the child when its parent exits, even by SIGKILL.
//
// Unlike watching a pipe, this needs no cooperation from the child and works when a test has paused
// the child with SIGSTOP. The kernel treats the forking thread as the parent; see start.
func procAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
