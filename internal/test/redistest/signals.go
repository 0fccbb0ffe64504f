package redistest

import (
	"os"
	"os/signal"
	"syscall"
)

// DefaultSignals restores the default handling of SIGINT and SIGHUP in child processes. They would otherwise inherit
// ignored signals when the tests run under nohup or in the background.
func DefaultSignals() {
	for _, sig := range []os.Signal{os.Interrupt, syscall.SIGHUP} {
		if signal.Ignored(sig) {
			signal.Notify(make(chan os.Signal, 1), sig) // a signal that is handled here has its default effect in a child
		}
	}
}
