//go:build !linux

package main

import "os"

// unbufferInput does nothing on this platform, so the user must press Enter after each key.
func unbufferInput(*os.File) (restore func(), err error) { return func() {}, nil }
