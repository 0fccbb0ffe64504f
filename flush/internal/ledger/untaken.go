package ledger

import (
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var untakenScript = loadScript("untaken")

// Untaken is a page of the stream entries that a take mapping has yet to consume. It is used to preview a flush
// without staging anything.
type Untaken struct {
	Items          []rows.Item
	Next           string // the ID after which more may follow, or ""
	MismatchReason string // why the key doesn't match its mapping, or ""
}

// ReadUntaken reads stream entries after an ID, or from the first unconsumed entry if after is "". It writes
// nothing.
func (l *Ledger) ReadUntaken(ctx context.Context, key, group, after string) (Untaken, error) {
	const replyLength = 3 // the mismatch reason, the next ID and the entries
	maxEntries := strconv.Itoa(source.MaxKeys)
	maxBytes := strconv.Itoa(source.MaxScriptBytes)
	args := []string{group, after, maxEntries, maxBytes}
	reply, err := l.redis.EvalList(ctx, untakenScript, replyLength, []string{key}, args...)
	if err != nil {
		return Untaken{}, err
	}

	mismatch, _ := reply[0].(string)
	next, _ := reply[1].(string)
	items := rows.AppendItems(nil, rows.Stream, key, script.Texts(reply[2]))
	return Untaken{Items: items, Next: next, MismatchReason: mismatch}, nil
}
