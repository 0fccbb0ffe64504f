package ledger

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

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
