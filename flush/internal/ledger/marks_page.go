package ledger

import (
	"context"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file reads marks one page at a time, oldest first. A dirty key is in one of these places:
//
//   - The intake, if the application has added it to a plain set and it has no version yet (marks_intake.go).
//   - The dirty set, if it is ready to be flushed.
//   - A wait set, if its rows are waiting or its mapping is paused.
//
// A mark that has a version but is in none of the known sets is stranded.

var pageScript = loadScript("page")

// A Page is a range of marks, along with the job's state when they were read.
type Page struct {
	Marks        []Mark
	Control      Control
	HasParked    bool     // some keys are parked
	HasWaiting   bool     // some marks wait because one of their changes needs a retry
	HeldMappings []string // the mappings with marks that wait for a pause to end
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
	page, err := l.ReadPage(ctx, l.keys.Dirty, skip, count)
	if err != nil {
		return Page{}, err
	}
	if !page.hasIntake {
		return page, nil
	}

	// Mark enough keys to fill the page, and at least one chunk even if it is full.
	wanted := max(1, count-len(page.Marks))
	if err := l.markIntakeAtLeast(ctx, wanted); err != nil {
		return page, err
	}
	return l.ReadPage(ctx, l.keys.Dirty, skip, count)
}

// The layout of the reply of page.lua.
const (
	pageTime   = iota
	pageIntake // the total size of Keys.Changed and Keys.Deleted, which form the intake
	pageParked
	pageWaitSetSizes // the size of each wait set: first Keys.Waiting, then Keys.Held for each mapping
	pageControl
	pageKeys
	pageVersions
	pageOtherMarks // the number of keys that have a version but aren't in the set that was read
	pageReplyLength
)

// ReadPage reads up to count of the oldest marks in a sorted set, starting at offset skip. It writes nothing.
func (l *Ledger) ReadPage(ctx context.Context, set string, skip, count int) (Page, error) {
	reply, err := l.runPageScript(ctx, set, skip, count, l.waitSets)
	if err != nil {
		return Page{}, err
	}
	return l.parsePage(reply)
}

// ReadOldestDirtyKeys returns up to count keys from the dirty set. Unlike ReadPage, it doesn't look at each mapping's
// held set.
func (l *Ledger) ReadOldestDirtyKeys(ctx context.Context, count int) ([]string, error) {
	reply, err := l.runPageScript(ctx, l.keys.Dirty, 0, count, nil)
	if err != nil {
		return nil, err
	}
	return script.Texts(reply[pageKeys]), nil
}

func (l *Ledger) runPageScript(ctx context.Context, set string, skip, count int, waitSets []string) ([]any, error) {
	k := &l.keys
	keys := append([]string{set, k.Versions, k.Changed, k.Deleted, k.Parked, k.Control}, waitSets...)
	return l.redis.EvalList(ctx, pageScript, pageReplyLength, keys, strconv.Itoa(skip), strconv.Itoa(count))
}

// parsePage parses a reply of page.lua.
func (l *Ledger) parsePage(reply []any) (Page, error) {
	keys, _ := reply[pageKeys].([]any)
	versions, _ := reply[pageVersions].([]any)
	waitSetSizes, _ := reply[pageWaitSetSizes].([]any)
	if len(keys) != len(versions) || len(waitSetSizes) != len(l.waitSets) {
		return Page{}, source.UnexpectedReply(reply)
	}

	waiting := parseCount(waitSetSizes[0])
	stranded := parseCount(reply[pageOtherMarks]) - waiting
	var heldMappings []string
	for i, size := range waitSetSizes[1:] {
		if held := parseCount(size); held > 0 {
			heldMappings = append(heldMappings, l.mappingNames[i])
			stranded -= held
		}
	}

	marks := make([]Mark, len(keys))
	for i := range marks {
		marks[i].Key, _ = keys[i].(string)
		marks[i].Version, _ = versions[i].(string)
	}

	return Page{
		Marks:        marks,
		Control:      l.observeControl(reply[pageTime], reply[pageControl]),
		HasParked:    parseCount(reply[pageParked]) > 0,
		HasWaiting:   waiting > 0,
		HeldMappings: heldMappings,
		HasStranded:  stranded > 0,
		hasIntake:    parseCount(reply[pageIntake]) > 0,
	}, nil
}

// EachMarked calls visit with all dirty keys in chunks, including waiting keys and the intake. It may pass a
// key more than once. It writes nothing.
func (l *Ledger) EachMarked(ctx context.Context, visit func(keys []string)) error {
	// A key can be marked without a version, so the hash of versions alone would miss some.
	if err := l.eachInDirtySetOrIntake(ctx, visit); err != nil {
		return err
	}

	// Waiting keys have left the dirty set, but still have their versions.
	return l.scanHash(ctx, l.keys.Versions, func(keys, _ []string) error {
		visit(keys)
		return nil
	})
}

// eachInDirtySetOrIntake calls visit with each page of the dirty set. It also visits the intake once, as soon as
// a page reports that the intake has keys.
func (l *Ledger) eachInDirtySetOrIntake(ctx context.Context, visit func(keys []string)) error {
	skip := 0
	hasVisitedIntake := false
	for {
		page, err := l.ReadPage(ctx, l.keys.Dirty, skip, source.MaxKeys)
		if err != nil {
			return err
		}

		if page.hasIntake && !hasVisitedIntake {
			if err := l.eachIntake(ctx, visit); err != nil {
				return err
			}
			hasVisitedIntake = true
		}

		visit(page.Keys())
		if len(page.Marks) < source.MaxKeys {
			return nil
		}
		skip += len(page.Marks)
	}
}

// Marks that can't be flushed yet are moved from the dirty set to a wait set. There is one for keys whose
// rows are waiting, and one for each paused mapping, called its held set.

var requeueScript = loadScript("bring_marks_back")

// RequeueMarks moves all marks from the given wait sets back to the dirty set.
func (l *Ledger) RequeueMarks(ctx context.Context, sets ...string) error {
	for _, set := range sets {
		if err := l.requeueSet(ctx, set); err != nil {
			return err
		}
	}
	return nil
}

// requeueSet empties one wait set into the dirty set, in chunks.
func (l *Ledger) requeueSet(ctx context.Context, set string) error {
	chunkSize := strconv.Itoa(source.MaxKeys)
	for {
		remaining, err := l.redis.Eval(ctx, requeueScript, []string{l.keys.Dirty, set}, chunkSize)
		if err != nil {
			return err
		}
		if parseCount(remaining) == 0 {
			return nil
		}
	}
}

// RequeueStranded requeues keys that have a version but aren't in any set that this ledger reads. Earlier
// releases leave such marks behind when a mapping is removed from the config.
func (l *Ledger) RequeueStranded(ctx context.Context) error {
	if err := l.requeueAllHeldSets(ctx); err != nil {
		return err
	}

	// Any page tells whether marks are still stranded, so read the smallest one.
	page, err := l.ReadPage(ctx, l.keys.Dirty, 0, 1)
	if err != nil {
		return err
	}
	if !page.HasStranded {
		return nil
	}

	// The remaining marks were in a sorted set that was deleted or evicted, so only their versions are left.
	// Marking such a key again puts it in the dirty set, and keeps its version.
	return l.scanHash(ctx, l.keys.Versions, func(keys, _ []string) error {
		_, err := l.MarkChanged(ctx, keys)
		return err
	})
}

// requeueAllHeldSets scans the keyspace for the job's held sets, including those of mappings that aren't in the
// config, and requeues their marks.
func (l *Ledger) requeueAllHeldSets(ctx context.Context) error {
	// A pattern has a placeholder between its literals, so this one matches the prefix and any mapping name.
	prefix := l.keys.Held("")
	patterns := []*rows.Pattern{{Literals: []string{prefix, ""}}}

	// Walk asks which pattern each key belongs to, and there is only one.
	patternIndex := func(string) int { return 0 }
	requeue := func(_ int, sets []string, _ float64) error {
		return l.RequeueMarks(ctx, sets...)
	}
	return l.redis.Walk(ctx, patterns, patternIndex, requeue, nil)
}
