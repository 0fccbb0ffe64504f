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

// OldMarks are the marks that were made up to a cutoff time. A drain waits for them to be flushed.
type OldMarks struct {
	Until int64           // the cutoff time, in microseconds
	Sets  []OldMarksOfSet // the dirty set, the waiting set, and then each mapping's held set
}

// OldMarksOfSet are the old marks in one sorted set.
type OldMarksOfSet struct {
	HeldTable string           // the mapping whose pause deferred the marks, or ""
	Since     map[string]int64 // the times of the oldest marks, by key
	Unnamed   int              // the number of marks not included in Since
}

// ReadOldMarks atomically reads the marks made up to the given time, or up to now if until is 0.
func (l *Ledger) ReadOldMarks(ctx context.Context, until int64) (OldMarks, error) {
	keys := append([]string{l.keys.Clock, l.keys.Dirty}, l.deferredSets...)
	reply, err := l.redis.EvalList(ctx, oldestScript, len(keys), keys, strconv.FormatInt(until, 10), strconv.Itoa(source.MaxBulkKeys))
	if err != nil {
		return OldMarks{}, err
	}
	// The reply is the cutoff time, followed by {count, {key, score, ...}} for each sorted set.
	old := OldMarks{Until: script.Number(reply[0])}
	for _, set := range reply[1:] {
		pair, _ := set.([]any)
		if len(pair) != 2 {
			return OldMarks{}, source.UnexpectedReply(reply)
		}
		count := parseCount(pair[0])
		keysAndScores := script.Texts(pair[1])
		since := make(map[string]int64)
		for keyAndScore := range slices.Chunk(keysAndScores, 2) {
			score, _ := strconv.ParseFloat(keyAndScore[1], 64) // some servers write it with an exponent
			since[keyAndScore[0]] = int64(score)
		}
		old.Sets = append(old.Sets, OldMarksOfSet{Since: since, Unnamed: count - len(since)})
	}
	heldSets := old.Sets[len(old.Sets)-len(l.mappingNames):] // they follow the dirty and waiting sets
	for i, mappingName := range l.mappingNames {
		heldSets[i].HeldTable = mappingName
	}
	return old, nil
}
