//go:build !linux

package demo

import "os/exec"

// dieWithParent does nothing on this system. A worker exits when its standard input is closed.
func dieWithParent(*exec.Cmd) {}
