package ledger

import (
	"context"
	"crypto/rand"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// An application may list its changes in a set of its own. On a cluster, no script can use both that set and the marks.
// So a key leaves the set into a hash in the same slot, is marked, and then leaves the hash.
// There it has a random token, so that it stays if another call has put it there again meanwhile.

var (
	listedScript = loadScript("listed")
	notedScript  = loadScript("noted")
)

// listedKeys returns the names of that hash and of the set. The set must have been read before.
func (l *Ledger) listedKeys(set string) []string {
	if slot := l.redis.SlotOf(set); slot != source.OwnSlot {
		return []string{l.redis.KeyInSlot(uint16(slot), "lk-listed"), set}
	}
	return []string{l.keys.Listed, set}
}

// MarkListed removes some members from a set of the application, and marks the keys that they stand for.
func (l *Ledger) MarkListed(ctx context.Context, set string, members, keys []string) error {
	token := rand.Text()[:12]
	args := slices.Concat([]string{"stage", token, strconv.Itoa(len(members))}, members, keys)
	if _, err := l.redis.Eval(ctx, listedScript, l.listedKeys(set), args...); err != nil {
		return err
	}
	return l.markStaged(ctx, set, keys, slices.Repeat([]string{token}, len(keys)))
}

// MarkLeftListed marks the keys that a failed MarkListed has removed from a set, and returns their number.
func (l *Ledger) MarkLeftListed(ctx context.Context, set string) (marked int, err error) {
	err = l.scanHash(ctx, l.listedKeys(set)[0], func(keys, tokens []string) error {
		marked += len(keys)
		return l.markStaged(ctx, set, keys, tokens)
	})
	return marked, err
}

// EachLeftListed calls visit with the keys that have left a set and may have no mark yet, some at a time.
func (l *Ledger) EachLeftListed(ctx context.Context, set string, visit func(keys []string)) error {
	return l.scanHash(ctx, l.listedKeys(set)[0], func(keys, _ []string) error {
		visit(keys)
		return nil
	})
}

// markAnyway gives keys a new version without a look at them, as a mark of the application does.
func (l *Ledger) markAnyway(ctx context.Context, keys []string) (err error) {
	if len(keys) > 0 {
		_, err = l.redis.Eval(ctx, notedScript, []string{l.keys.Dirty, l.keys.Versions, l.keys.Clock}, keys...)
	}
	return err
}

// markStaged marks keys that are in the hash, and removes those from it that still have these tokens.
func (l *Ledger) markStaged(ctx context.Context, set string, keys, tokens []string) error {
	if err := l.markAnyway(ctx, keys); err != nil || len(keys) == 0 {
		return err
	}
	args := []string{"drop"}
	for i, key := range keys {
		args = append(args, key, tokens[i])
	}
	_, err := l.redis.Eval(ctx, pickScript, l.listedKeys(set)[:1], args...)
	return err
}

// FindListed reports for each key whether it is on its way from a set to its mark. members has three that can stand for
// each key, the key itself first.
func (l *Ledger) FindListed(ctx context.Context, set string, members []string) ([]bool, error) {
	return l.askEachKey(ctx, listedScript, l.listedKeys(set), []string{"find"}, members, 3, source.MaxKeys)
}
