package ledger

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A Marker atomically modifies application keys and marks them as dirty. It is safe for concurrent use.
type Marker struct {
	Conn    script.Runner
	Script  *script.Script // mark.lua, which is in package flush because applications use it too
	dialect script.Dialect
}

// The retry policy for writes to a migrating slot. The delay grows in proportion to the time already waited.
const (
	minMoveDelay = 5 * time.Millisecond
	maxMoveDelay = 250 * time.Millisecond
	maxMoveWait  = time.Minute // in total, if the context has no deadline
)

// RunCommand runs a write command and returns its reply. keys are the script's KEYS. It retries requests that
// Redis rejects because the slot is migrating.
func (m *Marker) RunCommand(ctx context.Context, keys []string, command string, args []string) (any, error) {
	scriptArgs := append([]string{operationOf(command), command}, args...)

	began := time.Now()
	for {
		reply, err := m.Script.Run(ctx, m.Conn, &m.dialect, keys, scriptArgs)
		if !script.IsSlotMoving(err) {
			return reply, err
		}

		waited := time.Since(began)
		_, hasDeadline := ctx.Deadline()
		if !hasDeadline && waited >= maxMoveWait {
			return nil, err
		}

		delay := min(minMoveDelay+waited/4, maxMoveDelay)
		if cause := backoff.Sleep(ctx, delay, nil); cause != nil {
			return nil, fmt.Errorf("%w: %w", cause, err)
		}
	}
}

// operationOf returns the operation that a mark records for a Redis write command.
func operationOf(command string) string {
	switch strings.ToUpper(command) {
	case "DEL", "UNLINK", "GETDEL":
		return opDelete
	default:
		return opUpdate
	}
}
