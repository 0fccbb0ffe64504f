package ledger

import (
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// The intake is the pair of plain sets, Keys.Changed and Keys.Deleted, to which an application can add keys in
// its own transaction. Those keys have no version yet. They get one when they are moved to the dirty set.

var intakeScript = loadScript("intake")

// maxIntakeKeys is about how many keys get versions in one request.
const maxIntakeKeys = 1000

// MarkIntake marks all keys in the intake.
func (l *Ledger) MarkIntake(ctx context.Context) error {
	for {
		marked, err := l.markIntakeChunk(ctx)
		if err != nil {
			return err
		}
		if marked < maxIntakeKeys {
			return nil
		}
	}
}

// markIntakeAtLeast marks whole chunks of the intake, until it has marked count keys or the intake is empty.
func (l *Ledger) markIntakeAtLeast(ctx context.Context, count int) error {
	for count > 0 {
		marked, err := l.markIntakeChunk(ctx)
		if err != nil {
			return err
		}
		if marked < maxIntakeKeys {
			return nil
		}
		count -= marked
	}
	return nil
}

// markIntakeChunk moves one chunk of keys from the intake to the dirty set, and returns its size. A
// size below maxIntakeKeys means that the intake is now empty.
func (l *Ledger) markIntakeChunk(ctx context.Context) (int, error) {
	k := &l.keys
	scriptKeys := []string{k.Dirty, k.Versions, k.Clock, k.Changed, k.Deleted}
	reply, err := l.redis.Eval(ctx, intakeScript, scriptKeys, strconv.Itoa(maxIntakeKeys))
	if err != nil {
		return 0, err
	}
	return parseCount(reply), nil
}

// eachIntake calls visit with the keys in the intake.
func (l *Ledger) eachIntake(ctx context.Context, visit func(keys []string)) error {
	sets := []string{l.keys.Changed, l.keys.Deleted}
	return l.redis.WalkPages(ctx, rows.Set, sets, func(pages []source.ItemPage) error {
		for _, page := range pages {
			keys := lists.Map(page.Items, func(member rows.Item) string { return member.Name })
			visit(keys)
		}
		return nil
	})
}
