package ledger

import (
	"context"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A marked key is in the Keys.Dirty sorted set and has a version. This file reads marks one page at a time.
//
// The intake is the pair of plain sets, Keys.Changed and Keys.Deleted, that an application can add keys to in its own
// transaction. Those keys get their versions here. Marks that can't be flushed yet are moved to deferred sets: one for
// waiting rows, and one per paused mapping, called its held set.

var pageScript = loadScript("page")

// A Page is a range of marks, along with the job's state when they were read.
type Page struct {
	Marks        []Mark
	Control      Control
	HasParked    bool     // some keys are parked
	HasWaiting   bool     // some marks are deferred because their rows are waiting on other rows
	HeldMappings []string // the mappings with marks deferred by a pause
	HasStranded  bool     // some marks are in none of the sets that this ledger knows

	Vanished []Parked // the marked keys that are parked, and have left Redis; see AddParkedState

	hasIntake bool // the intake is not empty
}

// Keys returns the key of each mark.
func (p *Page) Keys() []string {
	return lists.Map(p.Marks, func(m Mark) string { return m.Key })
}

// DropMarks removes keys from the page. They stay marked in Redis.
func (p *Page) DropMarks(keys []string) {
	dropped := make(map[string]bool, len(keys))
	for _, key := range keys {
		dropped[key] = true
	}
	p.Marks = slices.DeleteFunc(p.Marks, func(m Mark) bool { return dropped[m.Key] })
}

// NextPage reads a page of the dirty set, after topping it up from the intake.
func (l *Ledger) NextPage(ctx context.Context, skip, count int) (Page, error) {
	p, err := l.ReadPage(ctx, l.keys.Dirty, skip, count)
	if err != nil {
		return Page{}, err
	}
	if !p.hasIntake {
		return p, nil
	}
	missing := max(1, count-len(p.Marks)) // at least one chunk, even if the page is full
	for missing > 0 {
		marked, err := l.markIntakeChunk(ctx)
		if err != nil {
			return p, err
		}
		if marked < maxIntakeKeys { // the intake is empty
			break
		}
		missing -= marked
	}
	return l.ReadPage(ctx, l.keys.Dirty, skip, count)
}

// The layout of the reply of page.lua.
const (
	pageTime = iota
	pageIntake
	pageParked
	pageDeferred // the size of each deferred set: first Keys.Waiting, then Keys.Held for each mapping
	pageControl
	pageKeys
	pageVersions
	pageOtherMarks // the number of keys that have a version but aren't in the set that was read
	pageReplyLength
)

// ReadPage reads up to count of the oldest marks in a sorted set, starting at offset skip. It writes nothing.
func (l *Ledger) ReadPage(ctx context.Context, set string, skip, count int) (Page, error) {
	k := &l.keys
	keys := append([]string{set, k.Versions, k.Changed, k.Deleted, k.Parked, k.Control}, l.deferredSets...)
	reply, err := l.redis.EvalList(ctx, pageScript, pageReplyLength, keys, strconv.Itoa(skip), strconv.Itoa(count))
	if err != nil {
		return Page{}, err
	}
	p, err := l.parsePage(reply)
	if err != nil {
		return Page{}, err
	}
	l.rememberControl(p.Control)
	return p, nil
}

// parsePage parses a reply of page.lua.
func (l *Ledger) parsePage(reply []any) (Page, error) {
	deferred, _ := reply[pageDeferred].([]any)
	names, _ := reply[pageKeys].([]any)
	versions, _ := reply[pageVersions].([]any)
	if len(names) != len(versions) || len(deferred) != len(l.deferredSets) {
		return Page{}, source.UnexpectedReply(reply)
	}
	waiting := parseCount(deferred[0])
	heldByMapping := deferred[1:]
	p := Page{
		Marks:      make([]Mark, len(names)),
		Control:    parseControl(reply[pageTime], reply[pageControl]),
		HasParked:  parseCount(reply[pageParked]) > 0,
		HasWaiting: waiting > 0,
		hasIntake:  parseCount(reply[pageIntake]) > 0,
	}
	// A mark is stranded if it is neither in the set that was read nor in a deferred set.
	stranded := parseCount(reply[pageOtherMarks]) - waiting
	for i, mappingName := range l.mappingNames {
		if held := parseCount(heldByMapping[i]); held > 0 {
			p.HeldMappings = append(p.HeldMappings, mappingName)
			stranded -= held
		}
	}
	p.HasStranded = stranded > 0
	for i := range names {
		p.Marks[i].Key, _ = names[i].(string)
		p.Marks[i].Version, _ = versions[i].(string)
	}
	return p, nil
}

// EachMarked calls visit with all dirty keys in chunks, including deferred keys and the intake. It may pass a key more than
// once. It writes nothing.
func (l *Ledger) EachMarked(ctx context.Context, visit func(keys []string)) error {
	skip := 0
	hasVisitedIntake := false
	for {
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
		skip += len(p.Marks)
		if len(p.Marks) < source.MaxKeys {
			break
		}
	}
	// Deferred keys have left the dirty set, but still have their versions.
	return l.scanHash(ctx, l.keys.Versions, func(keys, _ []string) error {
		visit(keys)
		return nil
	})
}
