package flush

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// readBatch reads a batch: first marks, and then their values. A value that is newer than its
// mark is harmless, because its key has a newer mark. The keys of the batch before, which
// is being written, are left out.
func (s *Session) readBatch(ctx context.Context, before *batch) (*batch, error) {
	e := s.engine
	var busy []mark
	if before != nil {
		busy = before.marks
	}
	p, err := e.pageAll(ctx, len(busy))
	if err != nil {
		return nil, err
	}
	full := len(p.marks) == e.cfg.Batch
	b := &batch{page: p}
	p.marks = without(p.marks, busy)
	if b.stops = stopOf(p.control, s.term.Epoch()); b.stops == nil {
		err = s.collectIntact(ctx, b)
	}
	if errors.Is(err, ErrPaused) {
		b.stops = err
	} else if err != nil {
		return nil, err
	}
	order(b.rows)
	// Marks can have moved up meanwhile, so a batch that was read ahead may not be the last one.
	b.full = full || b.later > 0 || before != nil
	return b, nil
}

// without removes the marks whose keys are among others. It reuses the slice.
func without(marks, others []mark) []mark {
	if len(marks) == 0 || len(others) == 0 {
		return marks
	}
	busy := make(map[string]bool, len(others))
	for _, m := range others {
		busy[m.key] = true
	}
	rest := marks[:0]
	for _, m := range marks {
		if !busy[m.key] {
			rest = append(rest, m)
		}
	}
	return rest
}

// A reading reads the next batch while one is written. The batch is nil if there is no next one.
type reading struct {
	done  chan struct{}
	batch *batch
	err   error
}

// readAhead first acknowledges the batch that was written before, and then reads the next one.
// If the acknowledgement fails, it reads nothing.
func (s *Session) readAhead(ctx context.Context, written *receipt, writing *batch) *reading {
	r := &reading{done: make(chan struct{})}
	go func() {
		defer close(r.done)
		s.tell(ctx, written)
		if writing.full && (written == nil || written.err == nil) {
			r.batch, r.err = s.readBatch(ctx, writing)
		}
	}()
	return r
}

func (r *reading) wait() (*batch, error) {
	<-r.done
	return r.batch, r.err
}

// A page is the result of one look at the marks.
type page struct {
	read     string  // server time in microseconds
	intake   int64   // keys that wait for a version
	parked   int64   // keys that are parked
	aside    []int64 // how many marks are put aside, in the order of Engine.aside
	stranded int64   // at least so many marks are in none of the sets that this engine knows
	control  ledger.Control
	marks    []mark
}

// aside returns the sorted sets of marks that are put aside: those whose rows wait for
// others, and those of each mapping that is or was paused.
func (e *Engine) aside() []string {
	sets := []string{e.keys.Waiting}
	for _, r := range e.routes {
		sets = append(sets, e.keys.Held(r.Table))
	}
	return sets
}

// page reads the marks of the keys that have been dirty for longest, without the first
// skip of them.
func (e *Engine) page(ctx context.Context, skip int) (*page, error) {
	return e.pageOf(ctx, e.keys.Dirty, skip)
}

// pageOf is page for any sorted set of marks.
func (e *Engine) pageOf(ctx context.Context, marks string, skip int) (*page, error) {
	k := e.keys
	keys := append([]string{marks, k.Versions, k.Changed, k.Deleted, k.Parked, k.Control}, e.aside()...)
	reply, err := e.eval(ctx, pageScript, keys, formatInt(int64(skip)), formatInt(int64(e.cfg.Batch)))
	if err != nil {
		return nil, err
	}
	v, ok := reply.([]any)
	if !ok || len(v) != 8 {
		return nil, unexpected(reply)
	}
	aside, _ := v[3].([]any)
	names, _ := v[5].([]any)
	versions, _ := v[6].([]any)
	if len(names) != len(versions) || len(aside) != 1+len(e.routes) {
		return nil, unexpected(reply)
	}
	p := &page{intake: number(v[1]), parked: number(v[2]), stranded: number(v[7]), control: ledger.ParseControl(v[0], v[4])}
	p.read, _ = v[0].(string)
	for _, n := range aside {
		p.aside = append(p.aside, number(n))
		p.stranded -= number(n)
	}
	p.marks = make([]mark, 0, len(names))
	for i := range names {
		key, _ := names[i].(string)
		version, _ := versions[i].(string)
		p.marks = append(p.marks, mark{key: key, version: version})
	}
	return p, nil
}

// mostIntake is how many keys of each set get versions in one request.
const mostIntake = 1000

// pageAll reads a page. Before that, it gives versions to keys that an application has put
// into a set in its own transaction.
func (e *Engine) pageAll(ctx context.Context, skip int) (*page, error) {
	p, err := e.page(ctx, skip)
	if err != nil || p.intake == 0 {
		return p, err
	}
	k := e.keys
	keys := []string{k.Dirty, k.Versions, k.Clock, k.Changed, k.Deleted}
	if _, err := e.eval(ctx, intakeScript, keys, formatInt(mostIntake)); err != nil {
		return nil, err
	}
	return e.page(ctx, skip)
}

// mostBytes limits the values of a batch, and so its memory.
const mostBytes = 8 << 20

// A pending is a changed key whose value has to be read.
type pending struct {
	mark
	key    []any
	others []string // of a hash that lacks a mapped field: its other fields, see source.OtherFields
}

// collect reads the values of the marked keys and makes rows of them. If there are too many
// bytes, it leaves some marks to the next batch.
func (e *Engine) collect(ctx context.Context, b *batch) error {
	if err := e.inheritParkedDeletes(ctx, b.page); err != nil {
		return err
	}
	paused := pausedTables(b.control)
	reads := make([][]pending, len(e.routes))
	for _, m := range b.marks {
		r, parts := e.route(m.key)
		if r == nil {
			b.parks = append(b.parks, parked{mark: m, Parked: Parked{Reason: "no mapping fits this key"}})
			continue
		}
		if paused[r.Table] {
			b.hold(e.keys.Held(r.Table), m)
			continue
		}
		key, bad := r.keyOf(m, parts)
		if bad != nil {
			b.parks = append(b.parks, *bad)
			continue
		}
		if reads[r.rank] == nil {
			reads[r.rank] = make([]pending, 0, len(b.marks))
		}
		reads[r.rank] = append(reads[r.rank], pending{mark: m, key: key}) // a deleted key too: it may exist again
	}
	left := mostBytes
	var late []mark
	for i, keys := range reads {
		unread, err := e.read(ctx, e.routes[i], keys, b, &left)
		if err != nil {
			return err
		}
		for _, p := range unread {
			late = append(late, p.mark)
		}
	}
	b.later += len(late)
	b.marks = without(b.marks, late)
	return nil
}

// route returns the first mapping that matches a key, with the key's parts, or nil.
// Lockkeeper's own keys match only a pattern that begins with their prefix.
func (e *Engine) route(key string) (*route, []string) {
	own := ""
	if strings.HasPrefix(strings.TrimPrefix(key, "{"), e.keys.prefix) {
		own = key[:strings.Index(key, e.keys.prefix)+len(e.keys.prefix)]
	}
	for _, r := range e.routes {
		if !strings.HasPrefix(r.pattern.literals[0], own) {
			continue
		}
		if parts, ok := r.pattern.match(key); ok {
			return r, parts
		}
	}
	return nil, nil
}

// read reads the values of one mapping's keys and adds them to the batch, until there are
// too many bytes. It returns the unread keys.
func (e *Engine) read(ctx context.Context, r *route, keys []pending, b *batch, left *int) ([]pending, error) {
	if len(keys) == 0 || *left <= 0 {
		return keys, nil
	}
	names := make([]string, len(keys))
	for i := range keys {
		names[i] = keys[i].mark.key
	}
	values, err := e.values(ctx, r, names, *left)
	if err != nil {
		return nil, err
	}
	if err := e.readOtherFields(ctx, r, keys, values); err != nil {
		return nil, err
	}
	hasDigests := r.source() != Streams && (r.Scan > 0 || b.control.HasDigests(r.Table))
	b.rows = slices.Grow(b.rows, len(values))
	for i, v := range values {
		*left -= size(v)
		r.take(keys[i], v, b)
		if hasDigests {
			b.addDigest(r, keys[i].mark, v)
		}
	}
	if len(values) < len(keys) {
		*left = 0
	}
	return keys[len(values):], nil
}

// take makes a row of one key's value, or parks or skips the key.
func (r *route) take(p pending, reply any, b *batch) {
	values, ok := reply.([]any)
	if !ok {
		if kind, isOther := reply.(string); isOther {
			b.parks = append(b.parks, r.park(p.mark, "", "the key is a %s, not a %s", kind, r.kind))
			return
		}
		r.missing(p, b)
		return
	}
	if r.source() == Streams {
		r.takeEntries(p, values, b)
		return
	}
	row, err := r.row(p, values)
	if err != nil {
		b.parks = append(b.parks, r.park(p.mark, err.column, "%s", err.reason))
		return
	}
	b.rows = append(b.rows, row)
}

// missing handles a changed key that no longer exists.
func (r *route) missing(p pending, b *batch) {
	switch {
	case r.source() == Streams || r.deletesMissing(p.mark):
		r.remove(p.mark, p.key, b)
	case r.Missing == Park:
		b.parks = append(b.parks, r.park(p.mark, "", "the key is gone, and its deletion was not recorded"))
	default:
		b.skips = append(b.skips, p.mark)
	}
}

// deletesMissing reports whether the rows of a marked key are deleted if the key does not exist.
func (r *route) deletesMissing(m mark) bool { return m.isDelete() || r.Missing == Delete }

// remove deletes the rows of a key. The rows of a stream stay, and only its cursor is
// removed.
func (r *route) remove(m mark, key []any, b *batch) {
	if r.source() == Streams {
		b.tails = append(b.tails, tail{mark: m, route: r})
		return
	}
	b.rows = append(b.rows, Row{Mapping: r.Mapping, Key: key, Delete: true, route: r, mark: m})
}

func (r *route) park(m mark, column, format string, args ...any) parked {
	return parked{mark: m, route: r, Parked: Parked{Table: r.Table, Column: column, Reason: fmt.Sprintf(format, args...)}}
}

// A batch is what one step of a pass has read: rows to write, and marks to park, to put
// aside, or to remove without writing.
type batch struct {
	*page
	full  bool // there are probably more marks
	rows  []Row
	parks []parked
	skips []mark            // missing keys whose rows are kept
	tails []tail            // of streams
	holds map[string][]mark // marks to put aside, by the sorted set for them
	later int               // keys whose value, or the rest of it, is left to the next batch

	digests map[*route][]ledger.Digest // of the values that were read
	stops   error                      // why the batch must not be written, or nil
}

// addDigest notes the digest of a value, which is nil for a missing key.
func (b *batch) addDigest(r *route, m mark, value any) {
	d := ledger.Digest{Key: m.key, Version: m.version, Sum: ledger.SumKept}
	if value != nil {
		d.Sum = r.digest(value)
	} else if r.deletesMissing(m) {
		d.Sum = ledger.SumGone
	}
	if b.digests == nil {
		b.digests = make(map[*route][]ledger.Digest)
	}
	b.digests[r] = append(b.digests[r], d)
}

// A tail is the part of a stream that a batch has read. Each entry is a Row of its own, and
// all have the same mark.
type tail struct {
	mark
	route  *route
	before string // ID of the last entry that was in the database before; "" if there was none
	last   string // ID of the last entry that was read
	more   bool   // there are probably more entries
}

// A mark is a changed key, and its version with U or D, as it was read. The version is ""
// for a key that was marked without one, which counts as a new value.
type mark struct {
	key, version    string
	hasParkedDelete bool // an earlier delete of the key is parked
}

// isDelete reports whether the mark records a delete, with D or with DU of intake.lua.
func (m mark) isDelete() bool { return m.hasParkedDelete || strings.Contains(m.version, opDelete) }

// inheritParkedDeletes keeps the deletes of parked keys, which the scripts that mark can't see.
func (e *Engine) inheritParkedDeletes(ctx context.Context, p *page) error {
	if p.parked == 0 {
		return nil
	}
	names := make([]string, len(p.marks))
	for i, m := range p.marks {
		names[i] = m.key
	}
	found, err := e.GetParked(ctx, names...)
	deleted := make(map[string]bool, len(found))
	for i := range found {
		deleted[found[i].Name()] = strings.HasSuffix(found[i].Version, opDelete)
	}
	for i := range p.marks {
		p.marks[i].hasParkedDelete = deleted[p.marks[i].key]
	}
	return err
}

// hold puts a mark aside.
func (b *batch) hold(where string, m mark) {
	if b.holds == nil {
		b.holds = make(map[string][]mark)
	}
	b.holds[where] = append(b.holds[where], m)
}

// order sorts rows by mapping and primary key, so that all transactions take locks in the
// same order. No primary key occurs twice, because a key has only one spelling, see
// route.keyOf.
func order(rows []Row) {
	slices.SortFunc(rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(a.route.rank, b.route.rank), compareKeys(a.Key, b.Key), compareEntries(a, b))
	})
}

// compareEntries orders the entries of one stream as the stream does.
func compareEntries(a, b Row) int {
	if a.entry == "" || b.entry == "" {
		return 0
	}
	return compareIDs(a.entry, b.entry)
}
