//go:build unix && !linux

package child

import "syscall"

// dieWithParent does nothing, because the parent-death signal is only used on Linux.
func dieWithParent(*syscall.SysProcAttr) {}

// adopt does nothing, because init reaps orphans on this system.
func adopt() {}

func threadAdoptsOrphans() bool { return false }

func reap() {}

func (*group) names() []string { return nil }

// ourSession returns -1, because this system doesn't expose sessions in /proc.
func ourSession() int { return -1 }

// others and outsideGroup return nil, because only the process group is tracked on this system.
func (*group) others() []int           { return nil }
func (*group) outsideGroup(bool) []int { return nil }

func (*group) noteSessions() {}

// hasOnlyZombies and isStopped return false, and mayHandleCtrlZ true, because process states are only read on Linux.
func (*group) hasOnlyZombies() bool { return false }
func (*group) isStopped() bool      { return false }
func (*group) mayHandleCtrlZ() bool { return true }
