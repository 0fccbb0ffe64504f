//go:build unix

package demo

import (
	"os"
	"syscall"
)

// stop suspends a process until resume.
func stop(p *os.Process) error { return p.Signal(syscall.SIGSTOP) }

// resume continues a stopped process.
func resume(p *os.Process) error { return p.Signal(syscall.SIGCONT) }

// canStop reports whether this system can suspend a process.
const canStop = true
