//go:build unix

package child

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
)

// Signals returns the signals that a process passes on to its command. Those that it was told to
// ignore, as by nohup, are not among them: they stay ignored, also by the command.
func Signals() []os.Signal {
	all := []os.Signal{
		syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT,
		syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH, syscall.SIGCONT,
	}
	return slices.DeleteFunc(all, signal.Ignored)
}

// terminate tells the group and its kin to end. A stopped process must be continued to get the signal.
func (g *group) terminate() { g.signal(syscall.SIGTERM, syscall.SIGCONT) }

func (g *group) kill() { g.signal(syscall.SIGKILL) }

// signal sends signals to the command's process group, and to its kin: its descendants outside of that group.
func (g *group) signal(signals ...os.Signal) {
	// The kin is looked for first, since a process that has ended does not lead to it. The group gets the signal
	// first, or a script would go on to its next command when its child has ended.
	targets := append([]int{-g.id}, g.others()...)
	for _, sig := range signals {
		s, ok := sig.(syscall.Signal)
		for _, target := range targets {
			if ok {
				_ = syscall.Kill(target, s) // one that has ended needs none
			}
		}
	}
}
