package ledger

import (
	"context"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A mark says that a key has changed: the key is in the sorted set Dirty, and has a version. This file reads the marks
// a page at a time. The intake is the two plain sets into which an application can put keys itself; these get their
// versions here. Marks that can't be flushed now are put aside in deferred sets: one for rows that wait, and one for
// each paused table.

var (
	pageScript   = loadScript("page")
	intakeScript = loadScript("intake")
	unholdScript = loadScript("bring_marks_back")
)

// A Page is the result of one look at the marks.
type Page struct {
	Marks       []Mark
	Control     Control
	HasParked   bool     // some keys are parked
	HasWaiting  bool     // some marks are put aside, because their rows wait for other rows
	HeldTables  []string // the tables with marks that a pause has put aside
	HasStranded bool     // some marks are in none of the sets that this ledger knows

	Vanished []Parked // the marked keys that are parked, and have left Redis; see InheritParkedDeletes

	hasIntake bool // some keys wait for a version
}

// Keys returns the key of each mark.
func (p *Page) Keys() []string {
	return lists.Map(p.Marks, func(m Mark) string { return m.Key })
}

// DropMarks leaves the marks of some keys to another page.
func (p *Page) DropMarks(keys []string) {
	dropped := make(map[string]bool, len(keys))
	for _, key := range keys {
		dropped[key] = true
	}
	p.Marks = slices.DeleteFunc(p.Marks, func(m Mark) bool { return dropped[m.Key] })
}

// maxIntakeKeys is about how many keys get versions in one request.
const maxIntakeKeys = 1000

// NextPage is ReadPage for the dirty keys. It first gives versions to keys that an application has put into a set
// in its own transaction.
func (l *Ledger) NextPage(ctx context.Context, skip, count int) (Page, error) {
	k := &l.keys
	p, err := l.ReadPage(ctx, k.Dirty, skip, count)
	if err != nil || !p.hasIntake {
		return p, err
	}
	for missing, hasMore := max(1, count-len(p.Marks)), true; missing > 0 && hasMore; {
		reply, err := l.redis.Eval(ctx, intakeScript, []string{k.Dirty, k.Versions, k.Clock, k.Changed, k.Deleted}, strconv.Itoa(maxIntakeKeys))
		if err != nil {
			return p, err
		}
		missing -= parseCount(reply)
		hasMore = parseCount(reply) >= maxIntakeKeys
	}
	return l.ReadPage(ctx, k.Dirty, skip, count)
}

// ReadPage reads up to count of the oldest marks of a sorted set, without the first skip of them. It writes nothing.
func (l *Ledger) ReadPage(ctx context.Context, set string, skip, count int) (Page, error) {
	k := &l.keys
	keys := append([]string{set, k.Versions, k.Changed, k.Deleted, k.Parked, k.Control}, l.deferredSets...)
	v, err := l.redis.EvalList(ctx, pageScript, 8, keys, strconv.Itoa(skip), strconv.Itoa(count))
	if err != nil {
		return Page{}, err
	}
	deferred, _ := v[3].([]any) // the size of each deferred set, that of the waiting rows first
	names, _ := v[5].([]any)
	versions, _ := v[6].([]any)
	if len(names) != len(versions) || len(deferred) != len(l.deferredSets) {
		return Page{}, source.UnexpectedReply(v)
	}
	p := Page{
		Marks: make([]Mark, len(names)), Control: l.rememberControl(parseControl(v[0], v[4])),
		hasIntake: parseCount(v[1]) > 0, HasParked: parseCount(v[2]) > 0, HasWaiting: parseCount(deferred[0]) > 0,
	}
	stranded := parseCount(v[7]) - parseCount(deferred[0])
	for i, table := range l.tables {
		if held := parseCount(deferred[1+i]); held > 0 {
			p.HeldTables, stranded = append(p.HeldTables, table), stranded-held
		}
	}
	p.HasStranded = stranded > 0
	for i := range names {
		p.Marks[i].Key, _ = names[i].(string)
		p.Marks[i].Version, _ = versions[i].(string)
	}
	return p, nil
}

// EachMarked calls visit with all marked keys, some at a time, also those that are put aside or have no version yet. A key
// may come twice. It writes nothing.
func (l *Ledger) EachMarked(ctx context.Context, visit func(keys []string)) error {
	for skip, hasVisitedIntake := 0, false; ; {
		p, err := l.ReadPage(ctx, l.keys.Dirty, skip, source.MaxKeys)
		if err != nil {
			return err
		}
		if p.hasIntake && !hasVisitedIntake {
			hasVisitedIntake = true
			if err := l.eachIntake(ctx, visit); err != nil {
				return err
			}
		}
		visit(p.Keys())
		if skip += len(p.Marks); len(p.Marks) < source.MaxKeys {
			break
		}
	}
	return l.scanHash(ctx, l.keys.Versions, func(keys, _ []string) error {
		visit(keys)
		return nil
	})
}

// eachIntake calls visit with the keys that an application has put into a set in its own transaction.
func (l *Ledger) eachIntake(ctx context.Context, visit func(keys []string)) error {
	return l.redis.WalkPages(ctx, rows.Set, []string{l.keys.Changed, l.keys.Deleted}, func(pages []source.ItemPage) error {
		for _, page := range pages {
			visit(lists.Map(page.Items, func(it rows.Item) string { return it.Name }))
		}
		return nil
	})
}

// RequeueMarks brings back all marks of sorted sets into which they were put aside.
func (l *Ledger) RequeueMarks(ctx context.Context, sets ...string) error {
	for len(sets) > 0 {
		left, err := l.redis.Eval(ctx, unholdScript, []string{l.keys.Dirty, sets[0]}, strconv.Itoa(source.MaxKeys))
		if err != nil {
			return err
		}
		if parseCount(left) == 0 {
			sets = sets[1:]
		}
	}
	return nil
}

// RequeueStranded brings back the marks that have a version, and are in none of the sets that this ledger
// reads. A released version leaves such marks if a table is removed from its mappings.
func (l *Ledger) RequeueStranded(ctx context.Context) error {
	heldSets := []*rows.Pattern{{Literals: []string{l.keys.Held(""), ""}}}
	if err := l.redis.Walk(ctx, heldSets, func(string) int { return 0 }, func(_ int, sets []string, _ float64) error {
		return l.RequeueMarks(ctx, sets...)
	}, nil); err != nil {
		return err
	}
	if p, err := l.ReadPage(ctx, l.keys.Dirty, 0, 1); err != nil || !p.HasStranded {
		return err
	}
	return l.scanHash(ctx, l.keys.Versions, func(keys, _ []string) error { // their set was deleted or evicted
		_, err := l.MarkChanged(ctx, keys)
		return err
	})
}
