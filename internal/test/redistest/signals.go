package redistest

import (
	"os"
	"os/signal"
	"syscall"
)

// DefaultSignals makes the processes that a test starts react to SIGINT and SIGHUP. If nohup, or
// a shell's &, has started the tests, those processes would inherit that the signals are ignored.
func DefaultSignals() {
	for _, sig := range []os.Signal{os.Interrupt, syscall.SIGHUP} {
		if signal.Ignored(sig) {
			signal.Notify(make(chan os.Signal, 1), sig) // a signal that is handled here has its default effect in a child
		}
	}
}
