package ledger

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// The kinds of loss that a job reports without halting. The control hash keeps the latest of each kind.
const (
	LossOfWrites  = "redis_writes"  // Redis has lost its last writes, as in a failover
	LossOfKeys    = "redis_emptied" // Redis was emptied, and all mappings have take
	LossOfCommits = "database"      // the database lacks transactions, so all keys are written again
	LossOfEntries = "entries"       // consumed entries are lost, or are written twice
	LossOfParked  = "parked"        // parked entries are missing from the table lockkeeper_parked
	LossOfValues  = "unwritten"     // parked keys have left Redis before they were written
)

// A Loss is one reported loss. It has the fields of the public flush.Loss. Workers also use Text as a log
// message, so its wording must stay stable.
type Loss struct {
	Kind string
	At   time.Time
	Text string
}

// lossShownFor is how long Losses returns a loss.
const lossShownFor = 24 * time.Hour

// RecordLoss reports a loss in the job's status, replacing any earlier loss of the same kind.
func (l *Ledger) RecordLoss(ctx context.Context, kind, text string) error {
	_, err := l.update(ctx, func(c Control) { c.recordLoss(kind, text) })
	return err
}

// recordLoss stores a loss as "TIME TEXT", with the time in Unix microseconds.
func (c Control) recordLoss(kind, text string) {
	c.fields[fieldLoss+kind] = strconv.FormatInt(c.now, 10) + " " + text
}

// LastRollback identifies the latest loss of Redis writes that was reported or accepted. It is only for comparisons.
func (c Control) LastRollback() string {
	return strconv.FormatInt(c.AcceptedAt(), 10) + " " + c.fields[fieldLoss+LossOfWrites]
}

// Losses returns the recent losses, the oldest first.
func (c Control) Losses() []Loss {
	var losses []Loss
	for field := range c.fields {
		kind, isLoss := strings.CutPrefix(field, fieldLoss)
		if !isLoss {
			continue
		}
		if loss, ok := c.recentLoss(kind); ok {
			losses = append(losses, loss)
		}
	}
	slices.SortFunc(losses, func(a, b Loss) int { return a.At.Compare(b.At) })
	return losses
}

// recentLoss returns the loss of the given kind, if one was recorded within lossShownFor.
func (c Control) recentLoss(kind string) (Loss, bool) {
	stored, ok := c.fields[fieldLoss+kind]
	if !ok {
		return Loss{}, false
	}

	timestamp, text, _ := strings.Cut(stored, " ")
	at := script.Number(timestamp)
	if ageAt(c.now, at) >= lossShownFor {
		return Loss{}, false
	}
	return Loss{Kind: kind, At: time.UnixMicro(at).UTC(), Text: text}, true
}

// RestoreTimes returns when the job last started rewriting all keys, and when it last accepted a possible
// loss of consumed entries. Times older than lossShownFor are returned as zero.
func (c Control) RestoreTimes() (rewrittenAt, acceptedAt time.Time) {
	if loss, ok := c.recentLoss(LossOfCommits); ok {
		rewrittenAt = loss.At
	}

	// A generation's number is the time at which a loss was accepted.
	if ageAt(c.now, c.Generation()) < lossShownFor {
		acceptedAt = time.UnixMicro(c.Generation())
	}
	if loss, ok := c.recentLoss(LossOfEntries); ok && loss.At.After(acceptedAt) {
		acceptedAt = loss.At
	}
	return rewrittenAt, acceptedAt
}

// The control hash keeps only the latest Loss of each kind, so a small loss could hide a large one before it.
// LossOfEntries and LossOfValues therefore carry a running total, which starts over after lossShownFor without a loss.

// unknownSum replaces the total of lost entries once any incident has an unknown size.
const unknownSum = "?"

// incidentID identifies a gap by its end time and size.
func incidentID(gap flushstate.Gap) string { return fmt.Sprint(gap.Until.Unix(), "/", gap.Entries) }

// RecordLostEntries records a loss of consumed entries, and appends the total from earlier incidents to text.
// A gap that is recorded again because its repair failed is counted once.
func (l *Ledger) RecordLostEntries(ctx context.Context, gap flushstate.Gap, text string) error {
	_, err := l.update(ctx, func(c Control) {
		if _, hasEarlier := c.recentLoss(LossOfEntries); !hasEarlier {
			const noneLost = "0"
			c.recordIncident(gap, noneLost, text)
			return
		}

		// "150 1767225600/50" means that 150 entries were lost in all, 50 of them in an incident that ended at
		// Unix time 1767225600.
		total, lastIncident, _ := strings.Cut(c.fields[fieldLostEntries], " ")
		isRepeat := incidentID(gap) == lastIncident
		switch {
		case isRepeat && gap.IsSizeKnown():
			// The total already includes this gap.
		case isRepeat:
			// Report it anyway, because two different gaps of unknown size can have the same ID.
			c.recordIncident(gap, total, text)
		default:
			c.recordIncident(gap, total, text+describeEarlierLosses(total))
		}
	})
	return err
}

// recordIncident stores a tally that includes gap, and reports the loss with the given text.
func (c Control) recordIncident(gap flushstate.Gap, earlierTotal, text string) {
	total := unknownSum
	if earlierTotal != unknownSum && gap.IsSizeKnown() {
		total = strconv.FormatInt(script.Number(earlierTotal)+gap.Entries, 10)
	}
	c.fields[fieldLostEntries] = total + " " + incidentID(gap)
	c.recordLoss(LossOfEntries, text)
}

func describeEarlierLosses(total string) string {
	if total == unknownSum {
		return "; earlier incidents of this kind have affected an unknown number more"
	}
	return "; earlier incidents of this kind have affected up to " + total + " more"
}

// RecordUnwritten records that parked keys or entries disappeared from Redis before they were written.
func (l *Ledger) RecordUnwritten(ctx context.Context, unwritten []Parked) error {
	if len(unwritten) == 0 {
		return nil
	}

	last := &unwritten[len(unwritten)-1]
	_, err := l.update(ctx, func(c Control) {
		total := c.unwrittenTotal() + len(unwritten)
		c.recordLoss(LossOfValues, describeUnwritten(total, last))
	})
	return err
}

// unwrittenTotalEnd follows the running total at the start of a LossOfValues text. Every release reads the total from
// there, because it is stored nowhere else.
const unwrittenTotalEnd = " "

// unwrittenTotal returns the running total of LossOfValues.
func (c Control) unwrittenTotal() int {
	loss, ok := c.recentLoss(LossOfValues)
	if !ok {
		return 0
	}
	total, _, _ := strings.Cut(loss.Text, unwrittenTotalEnd)
	return parseCount(total)
}

// describeUnwritten returns the text of a LossOfValues.
func describeUnwritten(total int, last *Parked) string {
	what := "parked keys or entries have left Redis, so their values were never written; the last one was"
	if total == 1 {
		what = "parked key or entry has left Redis, so its value was never written; it was"
	}
	return fmt.Sprintf("%d%s%s %.200q: %s", total, unwrittenTotalEnd, what, ParkedName(last.Key, last.Entry), last.Reason)
}
