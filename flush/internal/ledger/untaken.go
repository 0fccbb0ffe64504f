package ledger

import (
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var untakenScript = loadScript("untaken")

// Untaken are entries of a stream that a take would move into staged batches.
type Untaken struct {
	Items          []rows.Item
	Next           string // the ID after which more may follow, or ""
	MismatchReason string // why the key doesn't match its mapping, or ""
}

// ReadUntaken reads stream entries after an ID, or from the first unconsumed entry if after is "". It writes nothing.
func (l *Ledger) ReadUntaken(ctx context.Context, key, group, after string) (Untaken, error) {
	const replyLength = 3 // the mismatch reason, the next ID and the entries
	v, err := l.redis.EvalList(ctx, untakenScript, replyLength, []string{key}, group, after, strconv.Itoa(source.MaxKeys), strconv.Itoa(source.MaxScriptBytes))
	if err != nil {
		return Untaken{}, err
	}
	mismatch, _ := v[0].(string)
	next, _ := v[1].(string)
	items := rows.AppendItems(nil, rows.Stream, key, script.Texts(v[2]))
	return Untaken{Items: items, Next: next, MismatchReason: mismatch}, nil
}
