package ledger

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// After a batch is committed, this file tells Redis. A mark says that a key has changed, and has a version, so that a
// later change is not removed with it. A digest is a hash of a key's value, by which scans notice changes. A term is
// one worker's time as the active process, and its epoch is its number.

var (
	epochScript   = loadScript("epoch")
	holdScript    = loadScript("put_marks_aside")
	ackScript     = loadScript("ack")
	advanceScript = loadScript("advance")
)

// InstallEpoch makes the term with this epoch the only one that may acknowledge, and returns 0. If Redis has an
// epoch that is not smaller, InstallEpoch returns that instead.
func (l *Ledger) InstallEpoch(ctx context.Context, epoch int64) (int64, error) {
	reply, err := l.redis.Eval(ctx, epochScript, []string{l.keys.Epoch}, strconv.FormatInt(epoch, 10))
	if err != nil || reply == int64(1) { // 1: the epoch is installed
		return 0, err
	}
	text, _ := reply.(string)
	if current := script.Number(text); current > 0 {
		return current, nil
	}
	return 0, fmt.Errorf("flush: the key %s has %q, which is no epoch", l.keys.Epoch, text)
}

// An EpochError means that Redis has refused an acknowledgement, because it has the epoch of another term.
type EpochError struct{ current, ours string }

func (e *EpochError) Error() string { return "Redis has epoch " + e.current + ", ours is " + e.ours }

// An Ack is what Redis has to be told about a written batch. It affects no mark that has changed since it was read.
type Ack struct {
	Digests  map[string][]Digest // by table: of the keys whose marks are removed
	Deferred map[string][]Mark   // by sorted set: the marks to put aside
	Commit   int64               // see Control.LastCommit; 0 if it is unknown

	WaitingSince map[string]int64 // for some keys whose rows wait, a time in microseconds before which all their changes are flushed

	readAt  int64
	marks   []string // arguments of ack.lua, three for each mark: the key, its version, and why it is parked or ""
	cursors []string // arguments of advance.lua, three for each stream, see MoveCursor
}

// NewAck returns an empty acknowledgement for the marks of a page.
func NewAck(p *Page) Ack {
	return Ack{readAt: p.Control.now, marks: make([]string, 0, 3*len(p.Marks))}
}

// RemoveMark removes a mark. If its key was parked, it is not any more.
func (a *Ack) RemoveMark(m Mark) { a.marks = append(a.marks, m.Key, m.Version, "") }

// UnparkEntry forgets that an entry was parked, or with "" its whole key.
func (a *Ack) UnparkEntry(key, entry string) { a.RemoveMark(Mark{Key: ParkedName(key, entry)}) }

// Park removes a mark and parks its key. If the cause names an entry, Park parks that, and the stream keeps its mark.
func (a *Ack) Park(m Mark, cause Cause) {
	if m.HasParkedDelete { // the record keeps the delete that was parked before
		cause.Version = strings.TrimRight(m.Version, opDelete+opUpdate) + opDelete
	}
	if cause.Entry != "" {
		m.Version = ""
	}
	a.marks = append(a.marks, ParkedName(m.Key, cause.Entry), m.Version, encodeRecord(cause))
}

// MoveCursor records the last entry of a stream that is in the database, if the cursor is still at from. With "" for
// to, the stream is forgotten.
func (a *Ack) MoveCursor(stream, from, to string) { a.cursors = append(a.cursors, stream, from, to) }

// AckCounts say what Redis has done with an Ack.
type AckCounts struct {
	Parked  int
	Changed int // marks that stay, because their keys have changed again
}

// Acknowledge sends an Ack, and stops at the first error. The digests go first, because a key without a mark must
// have the right one. The cursors go last: if that fails, entries are only written once more.
func (l *Ledger) Acknowledge(ctx context.Context, epoch int64, a *Ack) (counts AckCounts, err error) {
	k, ours := &l.keys, strconv.FormatInt(epoch, 10)
	for _, table := range l.tables {
		if err := l.RecordWritten(ctx, epoch, table, a.Digests[table]); err != nil {
			return counts, err
		}
	}
	for _, set := range l.deferredSets {
		var args []string
		for _, m := range a.Deferred[set] {
			args = append(args, m.Key, m.Version, strconv.FormatInt(a.WaitingSince[m.Key], 10))
		}
		if _, err := l.evalInParts(ctx, holdScript, []string{k.Epoch, k.Dirty, k.Versions, set}, []string{ours}, args, 3*maxAckMarks); err != nil {
			return counts, err
		}
	}
	keys := append([]string{k.Epoch, k.Dirty, k.Versions, k.Parked, k.Control}, l.deferredSets...)
	commit := strconv.FormatInt(a.Commit, 10)
	replies, err := l.evalInParts(ctx, ackScript, keys, []string{ours, strconv.FormatInt(a.readAt, 10), commit}, a.marks, 3*maxAckMarks)
	for _, reply := range replies {
		v, _ := reply.([]any)
		if len(v) != 3 {
			return counts, source.UnexpectedReply(reply)
		}
		counts.Parked += parseCount(v[1])
		counts.Changed += parseCount(v[2])
	}
	if err == nil {
		_, err = l.evalInParts(ctx, advanceScript, []string{k.Epoch, k.Cursors, k.Control}, []string{ours, commit}, a.cursors, 3*maxAckMarks)
	}
	return counts, err
}

// maxAckMarks is how many marks one request handles.
const maxAckMarks = 1000
