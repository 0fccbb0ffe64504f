package runcmd

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

func TestPauseIsNoConflict(t *testing.T) {
	for _, quiet := range []bool{false, true} {
		r := &lockedRun{App: &cli.App{}, lockedFlags: &lockedFlags{quiet: quiet, conflict: 0}}
		err := r.notObtained(&lockkeeper.HeldError{Name: "x", Paused: true, Left: time.Minute})
		if cli.ExitCode(err) != cli.ExitUnavailable || !strings.Contains(err.Error(), "no lock is granted for 1m") {
			t.Errorf("quiet %t: code %d, %v", quiet, cli.ExitCode(err), err)
		}
	}
}

func TestQuietStillWarnsOfAMissingRight(t *testing.T) {
	var out bytes.Buffer
	r := &lockedRun{App: &cli.App{}, lockedFlags: &lockedFlags{quiet: true}}
	r.Log = slog.New(slog.NewJSONHandler(&out, nil))
	r.clientLog().Warn("shown", "error", script.ErrCantWait)
	r.clientLog().Warn("hidden", "error", script.ErrNotReplicated)
	if log := out.String(); !strings.Contains(log, "shown") || strings.Contains(log, "hidden") {
		t.Errorf("the log is %q", log)
	}
}
