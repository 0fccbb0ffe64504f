package child

import (
	"os"
	"syscall"
)

// Signals returns the signals to forward to a command.
func Signals() []os.Signal { return []os.Signal{os.Interrupt, syscall.SIGTERM} }
