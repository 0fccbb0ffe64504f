package ledger

import (
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// The job numbers its transactions and records the latest number in the control hash. A database with a lower
// number has lost commits, so the job rewrites all keys.

// LastCommit returns the latest transaction number recorded in Redis. The database's own number
// (dialect.Checkpoint) can be higher.
func (c Control) LastCommit() int64 { return script.Number(c.fields[fieldCommit]) }

// RecordCommit records the number of a committed transaction. It does nothing if the recorded number is at
// least as high, or has changed since seen was read.
func (l *Ledger) RecordCommit(ctx context.Context, seen Control, commit int64) error {
	if commit <= seen.LastCommit() {
		return nil
	}
	_, err := l.swapChanged(ctx, seen, map[string]string{fieldCommit: strconv.FormatInt(commit, 10)})
	return err
}

// IsRewriteDue reports whether the database has lost commits and some keys have yet to be marked as dirty
// again.
func (c Control) IsRewriteDue() bool { return c.fields[fieldRewriteDue] != "" }

// RecordRewriteDue records that all keys must be written again, and reports the lost commits as a Loss.
func (l *Ledger) RecordRewriteDue(ctx context.Context) error {
	const message = "the database lacked changes that were written, " +
		"so the job writes all keys of its mappings without take again; " +
		"rows that it had deleted meanwhile are back"

	_, err := l.update(ctx, func(c Control) {
		// Each loss stores a higher number, which lets EndRewrite notice a further loss.
		c.raiseField(fieldRewriteDue)
		c.recordLoss(LossOfCommits, message)
	})
	return err
}

// EndRewrite records that the rewrite is no longer due, unless the database has lost commits again since seen
// was read.
func (l *Ledger) EndRewrite(ctx context.Context, seen Control) error {
	_, err := l.swapChanged(ctx, seen, map[string]string{fieldRewriteDue: ""})
	return err
}
