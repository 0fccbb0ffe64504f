package ledger

import (
	"context"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var (
	oldestScript = loadScript("oldest")
	newestScript = loadScript("newest")
)

// A mark has the time of its key's first change that is not flushed. If a worker has written a key that has changed again
// meanwhile, it moves that time to its read. All releases do so, so these times tell earlier changes from later ones.

// OldMarks are the marks that were made up to some time.
type OldMarks struct {
	Until int64 // in microseconds, by the clock of the marks
	Sets  []OldMarksOfSet
}

// OldMarksOfSet are those of one sorted set.
type OldMarksOfSet struct {
	HeldTable string           // "" unless a pause has put them aside
	Since     map[string]int64 // the times of the oldest ones, by their keys
	Unnamed   int              // how many more there are
}

// ReadOldMarks reads the marks up to a time, or with 0 up to now, in one step.
func (l *Ledger) ReadOldMarks(ctx context.Context, until int64) (OldMarks, error) {
	keys := append([]string{l.keys.Clock, l.keys.Dirty}, l.deferredSets...)
	v, err := l.redis.EvalList(ctx, oldestScript, len(keys), keys, strconv.FormatInt(until, 10), strconv.Itoa(source.MaxBulkKeys))
	if err != nil {
		return OldMarks{}, err
	}
	old := OldMarks{Until: script.Number(v[0])}
	for i, table := range append([]string{"", ""}, l.tables...) {
		pair, _ := v[1+i].([]any)
		if len(pair) != 2 {
			return OldMarks{}, source.UnexpectedReply(v)
		}
		since := make(map[string]int64)
		for mark := range slices.Chunk(script.Texts(pair[1]), 2) {
			score, _ := strconv.ParseFloat(mark[1], 64) // some servers write it with an exponent
			since[mark[0]] = int64(score)
		}
		old.Sets = append(old.Sets, OldMarksOfSet{table, since, parseCount(pair[0]) - len(since)})
	}
	return old, nil
}

// MarkIntake gives marks to all keys that an application has put into a set in its own transaction.
func (l *Ledger) MarkIntake(ctx context.Context) error {
	k := &l.keys
	for {
		marked, err := l.redis.Eval(ctx, intakeScript, []string{k.Dirty, k.Versions, k.Clock, k.Changed, k.Deleted}, strconv.Itoa(maxIntakeKeys))
		if err != nil || parseCount(marked) < maxIntakeKeys {
			return err
		}
	}
}

// ReadStreamEnds returns the ID of the last entry of each stream, or "" if that is not known.
func (l *Ledger) ReadStreamEnds(ctx context.Context, streams []string) ([]string, error) {
	if len(streams) == 0 {
		return nil, nil
	}
	ids, err := l.redis.EvalEach(ctx, newestScript, streams, func(int) []string { return nil })
	return script.Texts(ids), err
}

// ReadCursors returns the cursor of each stream, or "" if it has none.
func (l *Ledger) ReadCursors(ctx context.Context, streams []string) ([]string, error) {
	return l.getTexts(ctx, l.keys.Cursors, streams)
}

// ReadDigests returns the stored digest of each key of a table, or "" if it has none.
func (l *Ledger) ReadDigests(ctx context.Context, table string, keys []string) ([]string, error) {
	return l.getTexts(ctx, l.keys.Digests(table), keys)
}

// getTexts is getFields for any number of fields. A missing one is "".
func (l *Ledger) getTexts(ctx context.Context, hash string, fields []string) (texts []string, err error) {
	for chunk := range slices.Chunk(fields, source.MaxKeys) {
		values, err := l.getFields(ctx, hash, chunk...)
		if err != nil {
			return nil, err
		}
		texts = append(texts, script.Texts(values)...)
	}
	return texts, nil
}
