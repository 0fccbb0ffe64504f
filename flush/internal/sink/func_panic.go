package sink

import (
	"context"
	"database/sql"
	"fmt"
	"path"
	"runtime"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// maxPanicFrames limits how much of a panic's stack is searched for the user's function.
const maxPanicFrames = 256

// runFunc calls a mapping's Go function, and returns a panic as an error.
func runFunc(ctx context.Context, r *route.Route, tx *sql.Tx, redisKeys []string, rows [][]any) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = panicError(value, userFrames())
		}
	}()

	return r.Func(ctx, tx, redisKeys, rows)
}

// panicError describes a panic in one line. A parked entry keeps only the start of its reason, so the user's function
// comes before the panic value and the functions that it called.
func panicError(value any, frames []string) error {
	if len(frames) == 0 {
		return fmt.Errorf("Mapping.Func panicked: %v", value)
	}
	err := fmt.Errorf("Mapping.Func panicked in %s: %v", frames[len(frames)-1], value)
	if len(frames) == 1 {
		return err
	}
	return fmt.Errorf("%w; stack: %s", err, strings.Join(frames, ", "))
}

// userFrames returns the stack from a panic up to the user's function, in the form "main.addViews (main.go:12)". Only
// the deferred function of runFunc may call it.
func userFrames() []string {
	const ownFrames = 3 // runtime.Callers, userFrames and the deferred function
	callers := make([]uintptr, maxPanicFrames)
	frames := runtime.CallersFrames(callers[:runtime.Callers(ownFrames, callers)])

	var described []string
	for {
		frame, more := frames.Next()
		function := path.Base(frame.Function)
		if function == "sink.runFunc" || !more {
			return described[:max(0, len(described)-1)] // the last is Route.Func, which wraps the user's function
		}
		if !strings.HasPrefix(frame.Function, "runtime.") {
			described = append(described, fmt.Sprintf("%s (%s:%d)", function, path.Base(frame.File), frame.Line))
		}
	}
}
