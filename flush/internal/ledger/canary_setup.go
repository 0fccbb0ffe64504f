package ledger

import (
	"context"
	"crypto/rand"
	"log/slog"
	"slices"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A primary may be emptied even while the canary keys are being written, so they are written in two steps:
//
//  1. CreateCanaries creates the missing keys as canaryUnconfirmed.
//  2. If all keys still exist, ConfirmCanaries changes them to canaryKept and records that in the control hash.
//
// Step 2 also stores flushAllStats, the primaries' FLUSHALL and FLUSHDB counters from before step 1. If a canary key
// goes missing later, they help to tell an emptied primary from a harmless eviction (evicted_canaries.go).

// EnsureCanaries creates the canary keys if the job has none yet and its mappings can have keys outside the
// job's own slot. It halts the job if a primary is emptied in the meantime. It returns the updated control
// hash.
func (l *Ledger) EnsureCanaries(ctx context.Context, c Control, log *slog.Logger) (Control, error) {
	if !l.needsCanaries(c) {
		return c, nil
	}
	usesOtherSlots, err := l.redis.HasRemoteKeys(ctx)
	if err != nil {
		return c, err
	}
	if !usesOtherSlots {
		return c, nil
	}

	// Scans and passes call this concurrently. The channel is a mutex whose wait can be canceled.
	select {
	case l.creatingCanaries <- struct{}{}:
		defer func() { <-l.creatingCanaries }()
	case <-ctx.Done():
		return c, context.Cause(ctx)
	}

	// Another goroutine may have created the keys while this one waited.
	c, err = l.ReadControl(ctx)
	if err != nil {
		return c, err
	}
	if !l.needsCanaries(c) {
		return c, nil
	}
	return l.installCanaries(ctx, c, log)
}

// needsCanaries reports whether the job has no canary keys and is in a state to create them.
func (l *Ledger) needsCanaries(c Control) bool {
	canCreate := c.hasDatabase() && !c.IsHalted() && !l.canariesDenied.Load()
	return canCreate && !c.HasCanaries()
}

// installCanaries creates and confirms the canary keys. The caller must hold creatingCanaries.
func (l *Ledger) installCanaries(ctx context.Context, c Control, log *slog.Logger) (Control, error) {
	flushAllStats, err := l.ReadFlushAllStats(ctx)
	if err != nil {
		return c, l.disableCanariesIfDenied(err, log)
	}
	before, err := l.CreateCanaries(ctx, c)
	if err != nil {
		return c, l.disableCanariesIfDenied(err, log)
	}

	// Finding confirmed canary keys means that a loss was just accepted, and their slots survived it. Forget the
	// digests of all other slots, or a scan would conclude that the application had deleted the lost keys.
	someSlotsSurvived := slices.Contains(before, canaryKept)
	if someSlotsSurvived {
		if err := l.ForgetDigests(ctx, before); err != nil {
			return c, err
		}
	}

	intact, err := l.ConfirmCanaries(ctx, flushAllStats)
	if err != nil {
		return c, err
	}
	if !intact {
		return l.HaltForCanary(ctx, c)
	}
	return l.ReadControl(ctx)
}

// disableCanariesIfDenied lets the job run without canary keys after a permission error. It returns any other
// error.
func (l *Ledger) disableCanariesIfDenied(err error, log *slog.Logger) error {
	if !script.Denied(err.Error()) {
		return err
	}
	l.canariesDenied.Store(true)
	log.Warn("the job can't notice it if a single primary is emptied: give the user of Redis the right to the keys *:lk-witness",
		"error", err)
	return nil
}

// CreateCanaries creates the missing canary keys as unconfirmed, and returns the previous values.
func (l *Ledger) CreateCanaries(ctx context.Context, c Control) (Canaries, error) {
	return l.replaceAllCanaries(ctx, c, canaryMissing, canaryUnconfirmed)
}

// ConfirmCanaries sets the canary keys to canaryKept, unless Redis has lost one since CreateCanaries began.
// flushAllStats is the result of ReadFlushAllStats from before the keys were read or created.
func (l *Ledger) ConfirmCanaries(ctx context.Context, flushAllStats string) (intact bool, err error) {
	token := rand.Text() // tells this confirmation from the next

	// The checks below must tolerate evictions, but relabelEvicted recognizes those only after a confirmation. So give
	// them the control hash as it will be once this one succeeds.
	confirmed := Control{fields: map[string]string{
		fieldCanaries: token,
		fieldFlushes:  flushAllStats,
	}}

	// A primary that was emptied during CreateCanaries still has the keys that were written to it afterward. To avoid
	// confirming those, HasEmptiedPrimary checks the keys that were written first.
	emptied, err := l.HasEmptiedPrimary(ctx, confirmed)
	if err != nil {
		return false, err
	}
	if emptied {
		return false, nil
	}

	before, err := l.replaceAllCanaries(ctx, confirmed, canaryUnconfirmed, canaryKept)
	if err != nil {
		return false, err
	}
	if before.HasMissing() {
		return false, nil
	}

	return true, l.setControl(ctx,
		fieldCanaries, token,
		fieldEvicts, "", // earlier evictions can't explain a key that goes missing from now on
		fieldFlushes, flushAllStats,
	)
}

// replaceAllCanaries does a compare-and-set on every canary key. It returns the previous values, with
// canaryEvicted for the keys that were only evicted.
func (l *Ledger) replaceAllCanaries(ctx context.Context, c Control, from, to string) (Canaries, error) {
	before, err := l.replaceCanaries(ctx, allCanarySlots(), from, to)
	if err != nil {
		return Canaries{}, err
	}
	if err := l.relabelEvicted(ctx, c, before); err != nil {
		return Canaries{}, err
	}
	return indexBySlot(before), nil
}
