//go:build unix

package child

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
)

// Signals returns the signals to forward to a command. It omits those that this process ignores, for example under
// nohup, so that both it and the command keep ignoring them.
func Signals() []os.Signal {
	all := []os.Signal{
		syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT,
		syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH, syscall.SIGCONT,
	}
	return slices.DeleteFunc(all, signal.Ignored)
}

// terminate sends SIGTERM, followed by SIGCONT so that suspended processes can handle it.
func (g *group) terminate() { g.signal(syscall.SIGTERM, syscall.SIGCONT) }

func (g *group) kill() { g.signal(syscall.SIGKILL) }

// signal sends signals to the command's process group and to its descendants in other groups.
func (g *group) signal(signals ...os.Signal) {
	// Find the descendants first, because they can't be traced through a parent that has exited. Signal the group
	// before them, or a script would start its next command as soon as its child died.
	targets := append([]int{-g.id}, g.others()...)
	for _, sig := range signals {
		s, ok := sig.(syscall.Signal)
		for _, target := range targets {
			if ok {
				_ = syscall.Kill(target, s) // the target may have exited already
			}
		}
	}
}
