package ledger

import (
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// The job numbers its transactions and records the latest number in the control hash. A database with a lower number has
// lost commits, so the job rewrites all keys.

// LastCommit returns the number of a transaction that the database has committed; see dialect.Checkpoint.
func (c Control) LastCommit() int64 { return script.Number(c.fields[fieldCommit]) }

// RecordCommit raises LastCommit, unless it has changed since seen was read.
func (l *Ledger) RecordCommit(ctx context.Context, seen Control, commit int64) error {
	if commit <= seen.LastCommit() {
		return nil
	}
	_, err := l.swapChanged(ctx, seen, map[string]string{fieldCommit: strconv.FormatInt(commit, 10)})
	return err
}

// IsRewriteDue reports whether the database has lost commits and some keys have yet to be marked as dirty again.
func (c Control) IsRewriteDue() bool { return c.fields[fieldRewriteDue] != "" }

// RecordRewriteDue sets IsRewriteDue.
func (l *Ledger) RecordRewriteDue(ctx context.Context) error {
	_, err := l.update(ctx, func(c Control) {
		c.raiseField(fieldRewriteDue)
		c.recordLoss(LossOfCommits, "the database lacked changes that were written, so the job writes all keys of its mappings without take again; "+
			"rows that it had deleted meanwhile are back")
	})
	return err
}

// EndRewrite clears IsRewriteDue, unless the database has lost commits again since seen was read.
func (l *Ledger) EndRewrite(ctx context.Context, seen Control) error {
	_, err := l.swapChanged(ctx, seen, map[string]string{fieldRewriteDue: ""})
	return err
}
