package ledger

import (
	"context"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var oldestScript = loadScript("oldest")

// A mark's score is the time of the key's first pending change. If the key changes again while it is being written, the
// worker advances the score to the time of its read. All releases do this, so scores separate earlier changes from later ones.

// OldMarks are the marks that were made up to some time.
type OldMarks struct {
	Until int64 // in microseconds, by the clock of the marks
	Sets  []OldMarksOfSet
}

// OldMarksOfSet are the old marks in one sorted set.
type OldMarksOfSet struct {
	HeldTable string           // the table whose pause deferred the marks, or ""
	Since     map[string]int64 // the times of the oldest marks, by key
	Unnamed   int              // the number of marks not included in Since
}

// ReadOldMarks atomically reads the marks made up to the given time, or up to now if until is 0.
func (l *Ledger) ReadOldMarks(ctx context.Context, until int64) (OldMarks, error) {
	keys := append([]string{l.keys.Clock, l.keys.Dirty}, l.deferredSets...)
	v, err := l.redis.EvalList(ctx, oldestScript, len(keys), keys, strconv.FormatInt(until, 10), strconv.Itoa(source.MaxBulkKeys))
	if err != nil {
		return OldMarks{}, err
	}
	old := OldMarks{Until: script.Number(v[0])}
	for _, set := range v[1:] {
		pair, _ := set.([]any) // the number of marks, and the oldest ones with their scores
		if len(pair) != 2 {
			return OldMarks{}, source.UnexpectedReply(v)
		}
		since := make(map[string]int64)
		for mark := range slices.Chunk(script.Texts(pair[1]), 2) {
			score, _ := strconv.ParseFloat(mark[1], 64) // some servers write it with an exponent
			since[mark[0]] = int64(score)
		}
		old.Sets = append(old.Sets, OldMarksOfSet{Since: since, Unnamed: parseCount(pair[0]) - len(since)})
	}
	heldSets := old.Sets[len(old.Sets)-len(l.tables):] // they follow the dirty and waiting sets
	for i, table := range l.tables {
		heldSets[i].HeldTable = table
	}
	return old, nil
}
