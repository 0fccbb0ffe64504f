package ledger

import (
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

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

// markIntakeChunk moves one chunk of keys from the intake to the dirty set, and returns its size.
func (l *Ledger) markIntakeChunk(ctx context.Context) (int, error) {
	k := &l.keys
	reply, err := l.redis.Eval(ctx, intakeScript, []string{k.Dirty, k.Versions, k.Clock, k.Changed, k.Deleted}, strconv.Itoa(maxIntakeKeys))
	if err != nil {
		return 0, err
	}
	return parseCount(reply), nil
}

// eachIntake calls visit with the keys in the intake.
func (l *Ledger) eachIntake(ctx context.Context, visit func(keys []string)) error {
	return l.redis.WalkPages(ctx, rows.Set, []string{l.keys.Changed, l.keys.Deleted}, func(pages []source.ItemPage) error {
		for _, page := range pages {
			visit(lists.Map(page.Items, func(it rows.Item) string { return it.Name }))
		}
		return nil
	})
}
