//go:build !unix

package demo

import (
	"errors"
	"os"
)

var errNoSignals = errors.New("suspending processes is not supported on this operating system")

func stop(*os.Process) error { return errNoSignals }

func resume(*os.Process) error { return errNoSignals }

const canStop = false
