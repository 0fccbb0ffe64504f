//go:build !linux

package sqltest

import "syscall"

// killWithParent is a no-op on this platform, where only the janitor stops orphaned servers.
func killWithParent(*syscall.SysProcAttr, syscall.Signal) {}
