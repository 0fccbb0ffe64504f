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

// The kinds of loss that a job reports without halting. The control hash keeps the latest of each kind.
const (
	LossOfWrites  = "redis_writes"  // Redis has lost its last writes, as in a failover
	LossOfKeys    = "redis_emptied" // Redis was emptied, and all mappings have take
	LossOfCommits = "database"      // the database lacks transactions, so all keys are written again
	LossOfEntries = "entries"       // taken entries are lost, or are written twice
	LossOfParked  = "parked"        // parked entries are missing from the table lockkeeper_parked
	LossOfValues  = "unwritten"     // parked keys have left Redis before they were written
)

// A Loss is one reported loss. It has the fields of the public flush.Loss. Workers also use Text as a log message, so its
// wording must stay stable.
type Loss struct {
	Kind string
	At   time.Time
	Text string
}

// lossShownFor is how long Losses returns a loss.
const lossShownFor = 24 * time.Hour

// recordLoss stores a loss as "TIME TEXT", with the time in Unix microseconds.
func (c Control) recordLoss(kind, text string) {
	c.fields[fieldLoss+kind] = strconv.FormatInt(c.now, 10) + " " + text
}

// RecordLoss reports a loss in the job's status, replacing any earlier loss of the same kind.
func (l *Ledger) RecordLoss(ctx context.Context, kind, text string) error {
	_, err := l.update(ctx, func(c Control) { c.recordLoss(kind, text) })
	return err
}

// recentLoss returns the loss of the given kind, if Losses includes one.
func (c Control) recentLoss(kind string) (Loss, bool) {
	for _, loss := range c.Losses() {
		if loss.Kind == kind {
			return loss, true
		}
	}
	return Loss{}, false
}

// unknownSum replaces the total of lost entries once any incident has an unknown size.
const unknownSum = "?"

// RecordLostEntries records a loss of consumed entries, and appends the total from earlier incidents to text. A gap that
// is recorded again because its repair failed is counted once.
//
// The total is stored with the end time and size of the last incident. For example, "150 1767225600/50" means 150 entries
// in all, 50 of them in the last incident.
func (l *Ledger) RecordLostEntries(ctx context.Context, gap flushstate.Gap, text string) error {
	incident := fmt.Sprint(gap.Until.Unix(), "/", gap.Entries)
	_, err := l.update(ctx, func(c Control) {
		earlierTotal := "0"
		message := text
		if _, hasEarlier := c.recentLoss(LossOfEntries); hasEarlier {
			storedTotal, lastIncident, _ := strings.Cut(c.fields[fieldLostEntries], " ")
			isRepeat := lastIncident == incident
			if isRepeat && gap.IsSizeKnown() { // gaps of unknown size can look identical without being the same
				return
			}
			earlierTotal = storedTotal
			if !isRepeat {
				message += describeEarlierLosses(earlierTotal)
			}
		}
		c.fields[fieldLostEntries] = addLostEntries(earlierTotal, gap) + " " + incident
		c.recordLoss(LossOfEntries, message)
	})
	return err
}

// addLostEntries adds the size of a gap to a stored total, which is a number or unknownSum.
func addLostEntries(total string, gap flushstate.Gap) string {
	if total == unknownSum || !gap.IsSizeKnown() {
		return unknownSum
	}
	return strconv.FormatInt(script.Number(total)+gap.Entries, 10)
}

func describeEarlierLosses(total string) string {
	if total == unknownSum {
		return "; earlier incidents of this kind have affected an unknown number more"
	}
	return "; earlier incidents of this kind have affected up to " + total + " more"
}

// RecordUnwritten records that parked keys or entries disappeared from Redis. The loss's text must start with the running
// total, because the next call parses it.
func (l *Ledger) RecordUnwritten(ctx context.Context, list []Parked) error {
	if len(list) == 0 {
		return nil
	}
	_, err := l.update(ctx, func(c Control) {
		count := len(list)
		if loss, ok := c.recentLoss(LossOfValues); ok {
			earlierTotal, _, _ := strings.Cut(loss.Text, " ")
			count += parseCount(earlierTotal)
		}
		last := &list[len(list)-1]
		what := "parked keys or entries have left Redis, so their values were never written; the last one was"
		if count == 1 {
			what = "parked key or entry has left Redis, so its value was never written; it was"
		}
		c.recordLoss(LossOfValues, fmt.Sprintf("%d %s %.200q: %s", count, what, ParkedName(last.Key, last.Entry), last.Reason))
	})
	return err
}

// RestoreTimes returns when the job last started rewriting all keys, and when it last accepted a possible loss of consumed
// entries. Times older than lossShownFor are returned as zero.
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
		if !isLoss {
			continue
		}
		timestamp, text, _ := strings.Cut(stored, " ")
		at := script.Number(timestamp)
		if ageAt(c.now, at) < lossShownFor {
			losses = append(losses, Loss{Kind: kind, At: time.UnixMicro(at).UTC(), Text: text})
		}
	}
	slices.SortFunc(losses, func(a, b Loss) int { return a.At.Compare(b.At) })
	return losses
}
