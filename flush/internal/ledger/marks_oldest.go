package ledger

import (
	"context"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

var oldestScript = loadScript("oldest")

// A drain waits for the changes that were made before it began, but not for later ones. It tells them apart by
// each mark's score in its sorted set, which is the time of the key's first pending change. If the key changes
// again while it is being written, workers of all releases advance the score to the time of their read.

// OldMarks are the marks that were made up to a cutoff time. A drain waits for them to be flushed.
type OldMarks struct {
	Until int64           // the cutoff time, in microseconds
	Sets  []OldMarksOfSet // the dirty set, the waiting set, and then each mapping's held set
}

// OldMarksOfSet are the old marks in one sorted set.
type OldMarksOfSet struct {
	HeldMapping string           // the mapping whose pause makes the marks wait, or ""
	Since       map[string]int64 // the times of the oldest marks, by key
	Unnamed     int              // the number of marks not included in Since
}

// ReadOldMarks atomically reads the marks made up to the given time, or up to now if until is 0.
func (l *Ledger) ReadOldMarks(ctx context.Context, until int64) (OldMarks, error) {
	keys := append([]string{l.keys.Clock, l.keys.Dirty}, l.waitSets...)
	cutoff := strconv.FormatInt(until, 10)
	maxKeysPerSet := strconv.Itoa(source.MaxBulkKeys)
	reply, err := l.redis.EvalList(ctx, oldestScript, len(keys), keys, cutoff, maxKeysPerSet)
	if err != nil {
		return OldMarks{}, err
	}

	// The reply is the cutoff time, followed by one element for each sorted set.
	old := OldMarks{Until: script.Number(reply[0])}
	for _, setReply := range reply[1:] {
		set, ok := parseOldMarksOfSet(setReply)
		if !ok {
			return OldMarks{}, source.UnexpectedReply(reply)
		}
		old.Sets = append(old.Sets, set)
	}

	// The held sets follow the dirty set and the waiting set.
	heldSets := old.Sets[2:]
	for i, mappingName := range l.mappingNames {
		heldSets[i].HeldMapping = mappingName
	}
	return old, nil
}

// HasOldMark reports whether any key that was marked up to the given time matches. It may take several requests, so
// no marks must be removed or moved meanwhile.
func (l *Ledger) HasOldMark(ctx context.Context, until int64, matches func(key string) bool) (bool, error) {
	old, err := l.ReadOldMarks(ctx, until)
	if err != nil {
		return false, err
	}
	setKeys := append([]string{l.keys.Dirty}, l.waitSets...)
	for i, set := range old.Sets {
		for key := range set.Since {
			if matches(key) {
				return true, nil
			}
		}
		count := len(set.Since) + set.Unnamed
		for skip := len(set.Since); skip < count; skip += source.MaxKeys {
			page, err := l.ReadPage(ctx, setKeys[i], skip, min(source.MaxKeys, count-skip))
			if err != nil {
				return false, err
			}
			if slices.ContainsFunc(page.Keys(), matches) {
				return true, nil
			}
		}
	}
	return false, nil
}

// NewCutoff returns a time up to which all keys that are dirty now have been marked, including those in the intake.
// It returns 0 while the intake is too large to mark at once, because marks use more Redis memory.
func (l *Ledger) NewCutoff(ctx context.Context) (int64, error) {
	const maxIntake = 100_000
	status, err := l.ReadStatus(ctx)
	if err != nil || status.Intake > maxIntake {
		return 0, err
	}
	if status.Intake > 0 {
		if err := l.MarkIntake(ctx); err != nil {
			return 0, err
		}
	}
	old, err := l.ReadOldMarks(ctx, 0)
	return old.Until, err
}

// parseOldMarksOfSet parses {count, {key, score, ...}}. The list has only the oldest of the counted marks.
func parseOldMarksOfSet(reply any) (set OldMarksOfSet, ok bool) {
	parts, _ := reply.([]any)
	if len(parts) != 2 {
		return OldMarksOfSet{}, false
	}
	count := parseCount(parts[0])
	keysAndScores := script.Texts(parts[1])

	since := make(map[string]int64)
	for pair := range slices.Chunk(keysAndScores, 2) {
		key := pair[0]
		// The score is an integer, but some servers write it with an exponent.
		score, _ := strconv.ParseFloat(pair[1], 64)
		since[key] = int64(score)
	}
	return OldMarksOfSet{Since: since, Unnamed: count - len(since)}, true
}
