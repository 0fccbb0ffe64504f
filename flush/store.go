package flush

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// store writes a batch. After the commit, confirm removes its marks.
func (s *Session) store(ctx context.Context, b *batch) (*receipt, error) {
	e := s.engine
	for table := range pausedTables(b.control) {
		s.paused[table] = true // besides those that this pass has paused since the batch was read
	}
	if err := s.count(ctx, b); err != nil {
		return nil, err
	}
	if e.cfg.Trace.Read != nil {
		e.cfg.Trace.Read(len(b.marks))
	}
	w := &writing{batch: b, waiting: make(map[string]string)}
	if err := s.write(ctx, w, b.rows); err != nil {
		return nil, err
	}
	s.warnOfUnits(w.written)
	s.again = s.again || b.later > 0
	return s.receipt(w), nil
}

// A writing is a batch that is being written.
type writing struct {
	*batch
	written []Row
	waiting map[string]string // keys whose marks wait; for a stream, with the first entry that waits
}

func (w *writing) stats() Stats {
	stats := Stats{Keys: len(w.marks), Missing: len(w.skips)}
	for i := range w.written {
		stats.count(&w.written[i])
	}
	return stats
}

// write writes rows in one transaction. If the database refuses one of them, write finds it by
// halving the batch, and writes the others.
func (s *Session) write(ctx context.Context, w *writing, rows []Row) error {
	rows = s.withoutPaused(w, rows)
	if len(rows) == 0 {
		return nil
	}
	s.number++
	err := s.transact(ctx, rows)
	if err == nil {
		if w.written == nil {
			w.written = slices.Clip(rows) // usually these are all
		} else {
			w.written = append(w.written, rows...)
		}
		s.forgetTries(rows)
		return nil
	}
	if errors.Is(err, sqlfence.ErrFenced) {
		return err
	}
	switch class := s.classify(ctx, rows, err); class {
	case BadRow, BadReference, Unclear:
		if len(rows) == 1 {
			return s.refuse(ctx, w, &rows[0], class, err)
		}
		if err := s.write(ctx, w, rows[:len(rows)/2]); err != nil {
			return err
		}
		return s.write(ctx, w, rows[len(rows)/2:])
	case BadSchema:
		var at *TableError
		if !errors.As(err, &at) {
			return err
		}
		if err := s.pause(ctx, at.Table, at.Err.Error(), true); err != nil {
			return err
		}
		return s.write(ctx, w, rows)
	}
	return err
}

// transact writes rows in one transaction. It has a timeout, so that another process can take
// over if the database does not answer this one.
func (s *Session) transact(ctx context.Context, rows []Row) error {
	ctx, cancel := context.WithTimeout(ctx, writeMost)
	defer cancel()
	began := time.Now()
	err := s.term.Write(ctx, s.number, rows)
	if told := s.engine.cfg.Trace.Transaction; told != nil {
		t := TransactionTrace{Took: time.Since(began), Err: err, Tables: make(map[string]Stats)}
		for i := range rows {
			stats := t.Tables[rows[i].route.Table]
			stats.count(&rows[i])
			t.Tables[rows[i].route.Table] = stats
		}
		told(t)
	}
	return err
}

// withoutPaused puts the marks of paused mappings aside, and returns the other rows.
func (s *Session) withoutPaused(w *writing, rows []Row) []Row {
	if len(s.paused) == 0 {
		return rows
	}
	rest := rows[:0:0]
	for i := range rows {
		if !s.paused[rows[i].route.Table] {
			rest = append(rest, rows[i])
			continue
		}
		w.hold(s.engine.keys.Held(rows[i].route.Table), rows[i].mark)
	}
	return rest
}

// patience is how often a row is tried that refers to a missing row, or that the database
// refuses for an unclear reason. Then it is parked. Attempts are at least a second apart.
const patience = 10

// refuse handles a row that the database has refused.
func (s *Session) refuse(ctx context.Context, w *writing, row *Row, class Class, err error) error {
	if class == Unclear && s.transact(ctx, nil) != nil {
		return err // the database refuses even an empty transaction
	}
	column, why := s.explain(ctx, row, class, err)
	p := row.route.park(row.mark, column, "the database refuses it: %s", why)
	p.Code, p.Entry = errorCode(s.engine.sink, err), row.entry
	if class == BadReference || class == Unclear {
		s.tries[row.name()]++
		if s.tries[row.name()] < patience {
			w.wait(row, s.engine.keys.Waiting)
			return s.waitsOne(ctx, &p)
		}
		delete(s.tries, row.name())
	}
	w.parks = append(w.parks, p)
	return s.parkedOne(ctx, &p)
}

// forgetTries forgets the failed attempts of rows that are written now.
func (s *Session) forgetTries(rows []Row) {
	if len(s.tries) == 0 {
		return
	}
	for i := range rows {
		delete(s.tries, rows[i].name())
	}
}

// mostReason is how many bytes of a database's error are kept, because it may repeat a whole value.
const mostReason = 500

// reason returns the text of the database's own error.
func reason(err error) string {
	var at *TableError
	if errors.As(err, &at) {
		err = at.Err
	}
	text := err.Error()
	if len(text) > mostReason {
		text = strings.ToValidUTF8(text[:mostReason], "") + "..."
	}
	return text
}

// wait puts the mark of a row aside, so that the row is tried again later.
func (w *writing) wait(row *Row, where string) {
	key := row.mark.key
	first, waits := w.waiting[key]
	if !waits {
		w.hold(where, row.mark)
	}
	if !waits || row.entry != "" && compareIDs(row.entry, first) < 0 {
		w.waiting[key] = row.entry
	}
}

// count counts the keys of a batch by mapping, and those that are parked because of
// their values.
func (s *Session) count(ctx context.Context, b *batch) error {
	for i := range b.rows {
		s.tallyOf(b.rows[i].route).keys++
	}
	for i := range b.parks {
		if r := b.parks[i].route; r != nil {
			s.tallyOf(r).keys++
		}
	}
	for _, t := range s.tally {
		if t.since == 0 {
			t.since = number(b.read)
		}
	}
	for i := range b.parks {
		if b.parks[i].route != nil {
			if err := s.parkedOne(ctx, &b.parks[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Session) tallyOf(r *route) *tally {
	t := s.tally[r.Table]
	if t == nil {
		t = &tally{}
		s.tally[r.Table] = t
	}
	return t
}

// fewParked is how many keys of a mapping a pass may always park, whatever their share.
const fewParked = 20

// parkedOne counts a parked key. It pauses the mapping if too large a share of its keys would
// be parked: then the mapping is wrong, or a migration, and not single rows.
func (s *Session) parkedOne(ctx context.Context, p *parked) error {
	r := p.route
	t := s.tallyOf(r)
	t.parked++
	t.names = append(t.names, p.field())
	if s.paused[r.Table] || !s.tooMany(t.parked, t.keys) {
		return nil
	}
	if err := s.forgetKnown(ctx, t); err != nil || !s.tooMany(t.parked, t.keys) {
		return err
	}
	return s.pause(ctx, r.Table, fmt.Sprintf("%d of %d keys can't be written, such as %s; is the mapping right?", t.parked, t.keys, p.show()), false)
}

// forgetKnown takes those keys out of a tally that were parked before the pass. They say nothing
// about the mapping.
func (s *Session) forgetKnown(ctx context.Context, t *tally) error {
	known, err := s.engine.GetParked(ctx, t.names...)
	t.names = nil
	for i := range known {
		if known[i].First.UnixMicro() < t.since {
			t.parked--
		}
	}
	return err
}

// waitsOne counts a row that can't be written yet, such as one that refers to a missing row. If a
// mapping has too many, it is paused for some time: finding each would hold up everything else.
func (s *Session) waitsOne(ctx context.Context, p *parked) error {
	r := p.route
	t := s.tallyOf(r)
	t.waits++
	if s.paused[r.Table] || !s.tooMany(t.waits, t.keys) {
		return nil
	}
	return s.pause(ctx, r.Table, fmt.Sprintf("%d of %d keys can't be written yet, such as %s", t.waits, t.keys, p.show()), true)
}

// tooMany reports whether n of a mapping's keys are more than may be parked.
func (s *Session) tooMany(n, of int) bool {
	return n > fewParked && float64(n) > s.engine.cfg.MaxParked*float64(of)
}

func (s *Session) pause(ctx context.Context, table, why string, retries bool) error {
	e := s.engine
	s.paused[table] = true
	if retries {
		s.retryLater(table)
	}
	e.cfg.Logger.Error("mapping paused; its changes are kept", "job", e.cfg.Job, "table", table, "reason", why, "retries", retries)
	return e.Pause(ctx, Pause{Table: table, Reason: why, By: e.cfg.Label, Auto: true, Retries: retries})
}

// retryLater sets when a paused mapping is tried again. Each pause is longer than the last.
func (s *Session) retryLater(table string) {
	rest := s.retryIn[table]
	s.retryIn[table] = min(max(pausedRest, 2*rest), mostPausedRest)
	s.retryAt[table] = time.Now().Add(s.retryIn[table])
}
