package ledger

import (
	"cmp"
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

var (
	rewindScript = loadScript("rewind")
	newestScript = loadScript("newest")
)

// Cursors gives a source.Reader access to the job's stream cursors. A cursor is the ID of a stream's last
// flushed entry.
func (l *Ledger) Cursors() source.Cursors {
	read := func(ctx context.Context, stream string) (string, error) {
		return l.getText(ctx, l.keys.Cursors, stream)
	}
	return source.Cursors{Hash: l.keys.Cursors, Read: read}
}

// A StreamCursor identifies the entry from which a stream is to be read again. An empty ID means the first
// entry.
type StreamCursor struct{ Stream, ID string }

// RewindStreams moves cursors back, so that the worker reads streams again from these entries on.
func (l *Ledger) RewindStreams(ctx context.Context, from ...StreamCursor) error {
	if len(from) == 0 {
		return nil
	}

	const lowestStreamID = "0-1"
	args := make([]string, 0, 2*len(from))
	for _, start := range from {
		// The worker reads the entries after the cursor, so the cursor goes just before the first one to read.
		firstID := cmp.Or(start.ID, lowestStreamID)
		args = append(args, start.Stream, rows.IDBefore(firstID))
	}
	_, err := l.redis.Eval(ctx, rewindScript, []string{l.keys.Cursors}, args...)
	return err
}

// ReadStreamEnds returns the ID of the last entry of each stream, or "" if that is not known.
func (l *Ledger) ReadStreamEnds(ctx context.Context, streams []string) ([]string, error) {
	ids, err := l.redis.EvalEach(ctx, newestScript, streams)
	if err != nil {
		return nil, err
	}
	return script.Texts(ids), nil
}

// ReadCursors returns the cursor of each stream, or "" if it has none.
func (l *Ledger) ReadCursors(ctx context.Context, streams []string) ([]string, error) {
	return l.getTexts(ctx, l.keys.Cursors, streams)
}

// A CursorPage maps some streams to their cursors.
type CursorPage map[string]string

// ReadCursorPage returns some of the stored cursors, and where the next page starts. from is "" for the first page,
// and next is "" after the last one.
func (l *Ledger) ReadCursorPage(ctx context.Context, from string) (cursors CursorPage, next string, err error) {
	page, err := l.redis.ReadFieldPage(ctx, l.keys.Cursors, from)
	if err != nil {
		return nil, "", err
	}
	cursors = make(CursorPage, len(page.Fields))
	for i, stream := range page.Fields {
		cursors[stream] = page.Values[i]
	}
	delete(cursors, l.keys.Cursors) // the Handoff
	return cursors, page.Next, nil
}

// RemoveCursors removes the cursors of some streams of a page, except those that have moved since it was read.
func (l *Ledger) RemoveCursors(ctx context.Context, page CursorPage, streams []string) error {
	args := append([]string{hashDeleteIfUnchanged}, fieldPairs(streams, page)...)
	_, err := l.redis.Eval(ctx, hashFieldsScript, []string{l.keys.Cursors}, args...)
	return err
}

// A Handoff tells the next worker which stream entries beyond the cursors are finished. It is stored in the hash of
// cursors, under that hash's own name, which no stream can have.
type Handoff struct {
	Epoch         int64           `json:"epoch"` // of the worker that wrote it
	Rewrite       string          `json:"rewrite"`
	Rollback      string          `json:"rollback"`
	ReplicationID string          `json:"replication_id"`
	Streams       []StreamHandoff `json:"streams"`
}

// A StreamHandoff says that a stream's entries up to DoneUpTo are written or parked, except the waiting ones.
type StreamHandoff struct {
	Key       []byte   `json:"key"` // not a string, because JSON would replace invalid UTF-8
	DoneUpTo  string   `json:"done_up_to"`
	Waiting   []string `json:"deferred"`
	HasParked bool     `json:"has_parked"`
}

// ReadHandoff returns the stored handoff, or the zero value.
func (l *Ledger) ReadHandoff(ctx context.Context) (Handoff, error) {
	text, err := l.getText(ctx, l.keys.Cursors, l.keys.Cursors)
	if err != nil {
		return Handoff{}, err
	}
	return decodeRecord[Handoff](text), nil
}

// WriteHandoff replaces the stored handoff.
func (l *Ledger) WriteHandoff(ctx context.Context, h Handoff) error {
	_, err := l.redis.Eval(ctx, hashFieldsScript, []string{l.keys.Cursors}, hashSet, l.keys.Cursors, encodeRecord(h))
	return err
}
