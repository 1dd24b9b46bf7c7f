package main

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// unbufferInput turns off line buffering and echo. Unlike raw mode, it leaves Ctrl-C working.
func unbufferInput(terminal *os.File) (restore func(), err error) {
	fd := int(terminal.Fd())
	before, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	if err != nil {
		return nil, fmt.Errorf("reading the terminal's mode: %w", err)
	}
	now := *before
	now.Lflag &^= unix.ICANON | unix.ECHO
	now.Cc[unix.VMIN], now.Cc[unix.VTIME] = 1, 0
	if err := unix.IoctlSetTermios(fd, unix.TCSETS, &now); err != nil {
		return nil, fmt.Errorf("setting the terminal's mode: %w", err)
	}
	return func() {
		if err := unix.IoctlSetTermios(fd, unix.TCSETS, before); err != nil {
			fmt.Fprintf(os.Stderr, "failed to restore the terminal (run stty sane): %s\n", err)
		}
	}, nil
}
