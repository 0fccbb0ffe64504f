package ledger

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// The kinds of losses that a job reports without halting. The job's Redis hash named control has the last one of each.
const (
	LossOfWrites  = "redis_writes"  // Redis has lost its last writes, as in a failover
	LossOfKeys    = "redis_emptied" // Redis was emptied, and all mappings have take
	LossOfCommits = "database"      // the database lacks transactions, so all keys are written again
	LossOfEntries = "entries"       // taken entries are lost, or are written twice
	LossOfParked  = "parked"        // parked entries are missing from the table lockkeeper_parked
	LossOfValues  = "unwritten"     // parked keys have left Redis before they were written
)

// A Loss is one reported loss. It has the fields of the public flush.Loss.
type Loss struct {
	Kind string
	At   time.Time
	Text string
}

// lossShownFor is how long Losses returns a loss.
const lossShownFor = 24 * time.Hour

func (c Control) recordLoss(kind, text string) {
	c.fields[fieldLoss+kind] = strconv.FormatInt(c.now, 10) + " " + text
}

// RecordLoss adds to Losses.
func (l *Ledger) RecordLoss(ctx context.Context, kind, text string) error {
	_, err := l.update(ctx, func(c Control) { c.recordLoss(kind, text) })
	return err
}

// unknownSum stands for the sum of lost entries once the size of an incident is unknown.
const unknownSum = "?"

// RecordLostEntries is RecordLoss for taken entries. Its text also counts those of the losses that it replaces. A gap that
// is recorded again, because its repair has failed, counts once.
func (l *Ledger) RecordLostEntries(ctx context.Context, gap flushstate.Gap, text string) error {
	incident := fmt.Sprint(gap.Until.Unix(), "/", gap.Entries)
	_, err := l.update(ctx, func(c Control) {
		earlier, last, _ := strings.Cut(c.fields[fieldLostEntries], " ") // the sum so far, and the last incident
		message := text
		switch {
		case !slices.ContainsFunc(c.Losses(), func(loss Loss) bool { return loss.Kind == LossOfEntries }):
			earlier = "0"
		case last == incident && gap.IsSizeKnown():
			return
		case last == incident: // two gaps of unknown size look alike
		case earlier == unknownSum:
			message += "; earlier incidents of this kind have affected an unknown number more"
		default:
			message += "; earlier incidents of this kind have affected up to " + earlier + " more"
		}
		sum := unknownSum
		if gap.IsSizeKnown() && earlier != unknownSum {
			sum = strconv.FormatInt(script.Number(earlier)+gap.Entries, 10)
		}
		c.fields[fieldLostEntries] = sum + " " + incident
		c.recordLoss(LossOfEntries, message)
	})
	return err
}

// RecordUnwritten is RecordLoss for parked keys and entries that have left Redis. Its text begins with their number, which
// includes that of the loss that it replaces.
func (l *Ledger) RecordUnwritten(ctx context.Context, list []Parked) error {
	if len(list) == 0 {
		return nil
	}
	_, err := l.update(ctx, func(c Control) {
		count, last := len(list), &list[len(list)-1]
		for _, loss := range c.Losses() {
			if earlier, _, _ := strings.Cut(loss.Text, " "); loss.Kind == LossOfValues {
				count += parseCount(earlier)
			}
		}
		what := "parked keys or entries have left Redis, so their values were never written; the last one was"
		if count == 1 {
			what = "parked key or entry has left Redis, so its value was never written; it was"
		}
		c.recordLoss(LossOfValues, fmt.Sprintf("%d %s %.200q: %s", count, what, ParkedName(last.Key, last.Entry), last.Reason))
	})
	return err
}

// RestoreTimes returns when the job has last begun to write all keys again, and when it has last accepted that taken entries
// may be lost. A time is zero if it is not recent.
func (c Control) RestoreTimes() (rewrittenAt, acceptedAt time.Time) {
	if ageAt(c.now, c.Generation()) < lossShownFor { // a generation's number is the time at which a loss was accepted
		acceptedAt = time.UnixMicro(c.Generation())
	}
	for _, loss := range c.Losses() {
		switch {
		case loss.Kind == LossOfCommits:
			rewrittenAt = loss.At
		case loss.Kind == LossOfEntries && loss.At.After(acceptedAt):
			acceptedAt = loss.At
		}
	}
	return rewrittenAt, acceptedAt
}

// Losses returns the recent losses, the oldest first.
func (c Control) Losses() (losses []Loss) {
	for field, stored := range c.fields {
		kind, isLoss := strings.CutPrefix(field, fieldLoss)
		at, text, _ := strings.Cut(stored, " ")
		if isLoss && ageAt(c.now, script.Number(at)) < lossShownFor {
			losses = append(losses, Loss{kind, time.UnixMicro(script.Number(at)).UTC(), text})
		}
	}
	slices.SortFunc(losses, func(a, b Loss) int { return a.At.Compare(b.At) })
	return losses
}
