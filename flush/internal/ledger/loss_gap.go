package ledger

import (
	"cmp"
	"context"
	"encoding/json"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Staging logs in Redis list the batches that a job has consumed, and the database's checkpoint names the
// last one written. A gap is a mismatch between the two, for example after restoring a backup. The job then
// consumes nothing until they match again or the loss is accepted, which begins a new generation. This file
// stores that state in the control hash.

// Generation returns a number that grows whenever an operator accepts that Redis or the database has lost data.
func (c Control) Generation() int64 { return script.Number(c.fields[fieldGeneration]) }

// beginGeneration accepts any mismatch between the staging logs and the database so far, and clears the
// recorded gap.
func (c Control) beginGeneration() {
	c.raiseField(fieldGeneration)
	c.fields[fieldRestored] = ""
	c.fields[fieldGap] = ""
}

// AcceptRestored begins a new generation. It also ends the halt after a rollback of Redis.
func (l *Ledger) AcceptRestored(ctx context.Context) error {
	_, err := l.update(ctx, func(c Control) {
		c.beginGeneration()
		if c.IsRolledBack() {
			c.acceptLoss()
		}
	})
	return err
}

// HasGap reports whether a worker has recorded a gap and halted the take mappings.
func (c Control) HasGap() bool { return c.RestoredAt() > 0 }

// RestoredAt returns when a worker found the current gap and halted the take mappings, in microseconds, or 0
// if there is no gap.
func (c Control) RestoredAt() int64 { return script.Number(c.fields[fieldRestored]) }

// A gapRecord is a stored Gap with the time at which it was found. If that time differs from fieldRestored, the
// record is left over from an earlier gap.
type gapRecord struct {
	flushstate.Gap
	RestoredAt int64
}

// Gap returns the details of the current gap, or the zero value if none are recorded.
func (c Control) Gap() flushstate.Gap {
	var record gapRecord
	err := json.Unmarshal([]byte(c.fields[fieldGap]), &record)
	if err != nil || record.RestoredAt != c.RestoredAt() {
		return flushstate.Gap{}
	}
	return record.Gap
}

// RecordGap records a gap and when it was first found. It does nothing if a new generation has begun,
// or Redis was emptied, since seen was read.
func (l *Ledger) RecordGap(ctx context.Context, seen Control, gap *flushstate.Gap) error {
	// A gap that is already recorded keeps its time.
	foundAt := cmp.Or(seen.RestoredAt(), seen.now)
	record := gapRecord{Gap: *gap, RestoredAt: foundAt}
	return l.swapGap(ctx, seen, strconv.FormatInt(foundAt, 10), encodeRecord(record))
}

// ClearGap removes the record of a gap, on the conditions of RecordGap.
func (l *Ledger) ClearGap(ctx context.Context, seen Control) error {
	return l.swapGap(ctx, seen, "", "")
}

// swapGap writes the two fields that describe a gap, on the conditions of RecordGap. Empty values remove them.
func (l *Ledger) swapGap(ctx context.Context, seen Control, foundAt, record string) error {
	if foundAt == seen.fields[fieldRestored] && record == seen.fields[fieldGap] {
		return nil
	}

	expected := []string{
		fieldGeneration, seen.fields[fieldGeneration],
		fieldDatabase, seen.fields[fieldDatabase],
		fieldHalt, seen.fields[fieldHalt],
	}
	updates := []string{
		fieldRestored, foundAt,
		fieldGap, record,
	}
	_, _, err := l.swapFields(ctx, expected, updates)
	return err
}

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
