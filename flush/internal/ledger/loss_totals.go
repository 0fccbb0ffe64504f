package ledger

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// The control hash keeps only the latest Loss of each kind, so a small loss could hide a large one before it.
// LossOfEntries and LossOfValues therefore carry a running total, which starts over after lossShownFor without a loss.

// unknownSum replaces the total of lost entries once any incident has an unknown size.
const unknownSum = "?"

// An entryLossTally is the content of fieldLostEntries. For example, "150 1767225600/50" means that 150
// entries were lost in all, 50 of them in an incident that ended at Unix time 1767225600.
type entryLossTally struct {
	total        string // a number, or unknownSum
	lastIncident string // see incidentID
}

// incidentID identifies a gap by its end time and size.
func incidentID(gap flushstate.Gap) string { return fmt.Sprint(gap.Until.Unix(), "/", gap.Entries) }

// RecordLostEntries records a loss of consumed entries, and appends the total from earlier incidents to text.
// A gap that is recorded again because its repair failed is counted once.
func (l *Ledger) RecordLostEntries(ctx context.Context, gap flushstate.Gap, text string) error {
	_, err := l.update(ctx, func(c Control) {
		earlier, hasEarlier := c.recentTally()
		if !hasEarlier {
			const noneLost = "0"
			c.recordIncident(gap, noneLost, text)
			return
		}

		isRepeat := incidentID(gap) == earlier.lastIncident
		switch {
		case isRepeat && gap.IsSizeKnown():
			// The total already includes this gap.
		case isRepeat:
			// Report it anyway, because two different gaps of unknown size can have the same ID.
			c.recordIncident(gap, earlier.total, text)
		default:
			c.recordIncident(gap, earlier.total, text+describeEarlierLosses(earlier.total))
		}
	})
	return err
}

// recentTally returns the stored tally, if entries were lost within lossShownFor.
func (c Control) recentTally() (entryLossTally, bool) {
	if _, ok := c.recentLoss(LossOfEntries); !ok {
		return entryLossTally{}, false
	}
	total, lastIncident, _ := strings.Cut(c.fields[fieldLostEntries], " ")
	return entryLossTally{total: total, lastIncident: lastIncident}, true
}

// recordIncident stores a tally that includes gap, and reports the loss with the given text.
func (c Control) recordIncident(gap flushstate.Gap, earlierTotal, text string) {
	c.fields[fieldLostEntries] = addLostEntries(earlierTotal, gap) + " " + incidentID(gap)
	c.recordLoss(LossOfEntries, text)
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

// unwrittenTotal returns the running total of LossOfValues, which is stored only as the first word of its text.
func (c Control) unwrittenTotal() int {
	loss, ok := c.recentLoss(LossOfValues)
	if !ok {
		return 0
	}
	total, _, _ := strings.Cut(loss.Text, " ")
	return parseCount(total)
}

// describeUnwritten returns the text of a LossOfValues. It must start with the total, for unwrittenTotal.
func describeUnwritten(total int, last *Parked) string {
	what := "parked keys or entries have left Redis, so their values were never written; the last one was"
	if total == 1 {
		what = "parked key or entry has left Redis, so its value was never written; it was"
	}
	return fmt.Sprintf("%d %s %.200q: %s", total, what, ParkedName(last.Key, last.Entry), last.Reason)
}
