package ledger

import (
	"context"
	"fmt"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

var epochScript = loadScript("epoch")

// InstallEpoch makes epoch the only one that may acknowledge batches, and returns 0. If Redis already has an
// equal or later epoch, it returns that instead.
func (l *Ledger) InstallEpoch(ctx context.Context, epoch int64) (conflictingEpoch int64, err error) {
	reply, err := l.redis.Eval(ctx, epochScript, []string{l.keys.Epoch}, strconv.FormatInt(epoch, 10))
	if err != nil {
		return 0, err
	}

	// The script replies with the integer 1 on success, and otherwise with the stored value as a string.
	const installed int64 = 1
	if reply == installed {
		return 0, nil
	}
	text, _ := reply.(string)
	if current := script.Number(text); current > 0 {
		return current, nil
	}
	return 0, fmt.Errorf("flush: Redis key %s contains %q, which is not a valid epoch", l.keys.Epoch, text)
}

// An EpochError means that Redis rejected an acknowledgment because it has a different epoch.
type EpochError struct{ current, ours string }

func (e *EpochError) Error() string { return "Redis has epoch " + e.current + ", ours is " + e.ours }
