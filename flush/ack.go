package flush

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/script"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A receipt is what Redis must still be told about a written batch.
type receipt struct {
	stats   Stats
	parks   bool
	digests map[*route][]ledger.Digest // stored before the notices are sent
	notices []notice
	err     error // of the notice that failed; the later ones were not sent
}

// A notice runs a script for marks, with width arguments for each. Before them, the script
// gets the epoch and head.
type notice struct {
	run        *script.Script
	keys, head []string
	args       []string
	width      int
}

// receipt prepares the notices about a written batch. It sends nothing. Later changes of the
// session do not affect the result, because the next batch is written meanwhile.
func (s *Session) receipt(w *writing) *receipt {
	r := &receipt{stats: w.stats()}
	s.putAside(w, r)
	held := w.heldKeys()
	r.digests = w.settledDigests(held)
	s.acknowledge(w, r, held)
	s.advance(w, r)
	return r
}

// settledDigests returns the digests of the keys whose marks are to be removed.
func (w *writing) settledDigests(held map[string]bool) map[*route][]ledger.Digest {
	for r, digests := range w.digests {
		w.digests[r] = slices.DeleteFunc(digests, func(d ledger.Digest) bool { return held[d.Key] })
	}
	return w.digests
}

// confirmAgain repeats the receipts with digests that Redis has not answered. Their requests may still
// arrive. If a key were written again before that, under the same version, it would get the digest of the
// older value.
func (s *Session) confirmAgain(ctx context.Context, total *Stats) error {
	receipts := s.unconfirmed
	s.unconfirmed = nil
	var errs []error
	for _, r := range receipts {
		r.err = nil
		errs = append(errs, s.confirm(ctx, r, total))
	}
	return errors.Join(errs...)
}

// confirm tells Redis about a written batch, and counts it. nil means no batch.
func (s *Session) confirm(ctx context.Context, r *receipt, total *Stats) error {
	s.tell(ctx, r)
	return s.confirmed(r, total)
}

// tell tells Redis about a written batch. It may run in another goroutine than the session's.
func (s *Session) tell(ctx context.Context, r *receipt) {
	if r == nil {
		return
	}
	for _, route := range s.engine.routes {
		if r.err == nil {
			r.err = s.engine.ledger.RecordWritten(ctx, s.term.Epoch(), route.Table, r.digests[route])
		}
	}
	for i := 0; r.err == nil && i < len(r.notices); i++ {
		r.err = s.send(ctx, &r.notices[i], &r.stats)
	}
}

// confirmed counts a batch after tell, or returns the error of tell.
func (s *Session) confirmed(r *receipt, total *Stats) error {
	if r == nil {
		return nil
	}
	if r.err != nil {
		s.parksLate = s.parksLate || r.parks
		if r.digests != nil {
			s.unconfirmed = append(s.unconfirmed, r)
		}
		return r.err
	}
	total.Add(r.stats)
	s.engine.self.stored(r.stats)
	if wrote := s.engine.cfg.Trace.Wrote; wrote != nil {
		wrote(r.stats)
	}
	return nil
}

// putAside moves the marks that can't be flushed now. If a mapping was paused in the middle of
// a batch, its keys are put aside instead of parked.
func (s *Session) putAside(w *writing, r *receipt) {
	e := s.engine
	parks := w.parks[:0]
	for _, p := range w.parks {
		if p.route != nil && s.paused[p.route.Table] {
			w.hold(e.keys.Held(p.route.Table), p.mark)
			continue
		}
		parks = append(parks, p)
	}
	w.parks = parks
	for where, marks := range w.holds {
		r.stats.Held += len(marks)
		args := make([]string, 0, 2*len(marks))
		for _, m := range marks {
			args = append(args, m.key, m.version)
		}
		keys := []string{e.keys.Epoch, e.keys.Dirty, e.keys.Versions, where}
		r.notices = append(r.notices, notice{holdScript, keys, nil, args, 2})
	}
}

// acknowledge removes the marks of a written batch, unless they have changed since they
// were read.
func (s *Session) acknowledge(w *writing, r *receipt, held map[string]bool) {
	e := s.engine
	args := make([]string, 0, 3*len(w.marks))
	for i := range w.written {
		row := &w.written[i]
		switch {
		case row.entry == "":
			args = append(args, row.mark.key, row.mark.version, "")
		case w.parked > 0 || s.parksLate: // the entry may have been parked before, and tried again
			args = append(args, row.name(), "", "")
		}
	}
	for _, m := range w.skips {
		args = append(args, m.key, m.version, "")
	}
	for i := range w.tails {
		if t := &w.tails[i]; !t.more && !held[t.mark.key] {
			args = append(args, t.mark.key, t.mark.version, "")
		}
	}
	for i := range w.parks {
		p := &w.parks[i]
		version := p.mark.version
		if p.Entry != "" {
			version = "" // the mark is that of the stream
		}
		args = append(args, p.field(), version, p.json())
		e.cfg.Logger.Warn("key parked", "job", e.cfg.Job, "key", p.field(), "column", p.Column, "reason", p.Reason)
	}
	keys := append([]string{e.keys.Epoch, e.keys.Dirty, e.keys.Versions, e.keys.Parked}, e.aside()...)
	r.parks = len(w.parks) > 0
	r.notices = append(r.notices, notice{ackScript, keys, []string{w.read}, args, 3})
}

// heldKeys returns the keys whose marks are put aside.
func (b *batch) heldKeys() map[string]bool {
	held := make(map[string]bool)
	for _, marks := range b.holds {
		for _, m := range marks {
			held[m.key] = true
		}
	}
	return held
}

// advance records the last entry of each stream that is in the database, after the marks were
// removed. If advance fails, entries are written once more.
func (s *Session) advance(w *writing, r *receipt) {
	var args []string
	for i := range w.tails {
		t := &w.tails[i]
		last := t.last
		first, waits := w.waiting[t.mark.key]
		switch {
		case s.paused[t.route.Table]: // some of its entries may be neither written nor parked
			last = t.before
		case waits:
			last = justBefore(first)
		}
		if last != t.before || t.last == "" {
			args = append(args, t.mark.key, t.before, last)
		}
	}
	r.notices = append(r.notices, notice{advanceScript, []string{s.engine.keys.Epoch, s.engine.keys.Cursors}, nil, args, 3})
}

// mostMarks is how many marks one request handles. A batch with many entries of streams has
// more.
const mostMarks = 1000

// send runs the script of a notice, in several requests if there are many marks, and counts
// the results.
func (s *Session) send(ctx context.Context, n *notice, stats *Stats) error {
	head := append([]string{formatInt(s.term.Epoch())}, n.head...)
	for chunk := range slices.Chunk(n.args, n.width*mostMarks) {
		reply, err := s.eval(ctx, n.run, n.keys, slices.Concat(head, chunk)...)
		if err != nil {
			return err
		}
		if n.run != ackScript {
			continue
		}
		v, ok := reply.([]any)
		if !ok || len(v) != 3 {
			return unexpected(reply)
		}
		stats.Parked += int(number(v[1]))
		stats.Changed += int(number(v[2]))
	}
	return nil
}

// eval runs a script that does nothing if Redis has another epoch. Then the error matches ErrFenced.
func (s *Session) eval(ctx context.Context, run *script.Script, keys []string, args ...string) (any, error) {
	reply, err := s.engine.eval(ctx, run, keys, args...)
	if err != nil {
		return nil, err
	}
	if v, ok := reply.([]any); ok && len(v) == 2 && v[0] == "fenced" {
		return nil, fmt.Errorf("%w: Redis has epoch %v, ours is %d", sqlfence.ErrFenced, v[1], s.term.Epoch())
	}
	return reply, nil
}
