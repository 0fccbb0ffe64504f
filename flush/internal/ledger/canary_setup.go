package ledger

import (
	"context"
	"crypto/rand"
	"log/slog"
	"slices"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// EnsureCanaries creates the canary keys if the job has none yet and its mappings can have keys outside the job's own
// slot. It halts the job if a primary is emptied in the meantime. It returns the updated control hash.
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
	select {
	case l.creatingCanaries <- struct{}{}: // a cancelable mutex, because scans and passes both call this
		defer func() { <-l.creatingCanaries }()
	case <-ctx.Done():
		return c, context.Cause(ctx)
	}
	c, err = l.ReadControl(ctx) // another goroutine may have created the keys while we waited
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
	if !c.hasDatabase() || c.IsHalted() || l.canariesDenied.Load() {
		return false
	}
	return !c.HasCanaries()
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
	// Confirmed keys can already exist if a loss was just accepted. They show which slots survived it, so only the other
	// slots lose their digests.
	if slices.Contains(before, canaryKept) {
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

// disableCanariesIfDenied lets the job run without canary keys after a permission error. It returns any other error.
func (l *Ledger) disableCanariesIfDenied(err error, log *slog.Logger) error {
	if !script.Denied(err.Error()) {
		return err
	}
	l.canariesDenied.Store(true)
	log.Warn("the job can't notice it if a single primary is emptied: give the user of Redis the right to the keys *:lk-witness", "error", err)
	return nil
}

// CreateCanaries creates the missing canary keys as unconfirmed, and returns the previous values.
func (l *Ledger) CreateCanaries(ctx context.Context, c Control) (Canaries, error) {
	return l.replaceAllCanaries(ctx, c, canaryMissing, canaryUnconfirmed)
}

// ConfirmCanaries sets the canary keys to "kept", unless Redis has lost one since CreateCanaries began. It checks the
// oldest first, to avoid confirming keys that were written after their primary was emptied. flushAllStats is the result of
// ReadFlushAllStats from before the keys were read or created.
func (l *Ledger) ConfirmCanaries(ctx context.Context, flushAllStats string) (intact bool, err error) {
	token := rand.Text()
	// The checks below need the control hash as it will be after the confirmation, in order to recognize evictions.
	c := Control{fields: map[string]string{fieldCanaries: token, fieldFlushes: flushAllStats}}
	emptied, err := l.HasEmptiedPrimary(ctx, c)
	if err != nil {
		return false, err
	}
	if emptied {
		return false, nil
	}
	found, err := l.replaceAllCanaries(ctx, c, canaryUnconfirmed, canaryKept)
	if err != nil {
		return false, err
	}
	if found.HasMissing() {
		return false, nil
	}
	// All keys exist now, so an earlier eviction can't explain one that goes missing later.
	return true, l.setControl(ctx, fieldCanaries, token, fieldEvicts, "", fieldFlushes, flushAllStats)
}

// replaceAllCanaries does a compare-and-set on every canary key, in an order that reaches each primary early. It returns
// the previous values, with canaryEvicted for the keys that were only evicted.
func (l *Ledger) replaceAllCanaries(ctx context.Context, c Control, from, to string) (Canaries, error) {
	slots := SpreadSlots(0, script.Slots)
	values, err := l.replaceCanaries(ctx, slots, from, to)
	if err != nil {
		return Canaries{}, err
	}
	if err := l.classifyEvicted(ctx, c, slots, values); err != nil {
		return Canaries{}, err
	}
	return indexBySlot(slots, values), nil
}
