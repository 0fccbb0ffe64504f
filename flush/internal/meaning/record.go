package meaning

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A Meaning says how a mapping treats its keys, for example whether it takes or mirrors them. The job records these in
// Redis, so that a worker notices an edit. A recorded meaning whose Mapping is "" belongs to a removed mapping, and one
// named now is that of a present mapping. A released worker is one of an earlier release, which has recorded less.

// A record has the meanings that a job has worked with, the newest last. It keeps those of removed mappings, because
// their keys may get a mapping again. Its methods do no I/O.
type record []Meaning

// maxFormer is how many meanings of removed mappings a record keeps.
const maxFormer = 50

// formerEntries is the OwnsEntries of a removed mapping. Its keys and rows may drift apart, so it has a first pass again
// if it returns.
const formerEntries = "former"

func (rec record) encode() string {
	text, _ := json.Marshal(rec) // texts can always be encoded
	return string(text)
}

// readRecord returns the record of a job. If only a released worker has run it, the record has what that one has left.
func readRecord(c ledger.Control, routes route.Routes) (rec record) {
	if c.Meanings() != "" {
		_ = json.Unmarshal([]byte(c.Meanings()), &rec) // an unreadable record counts as none
		return rec
	}
	before, pauses := c.Mappings(), c.Pauses()
	for _, r := range routes {
		if m, isKnown := guessFormer(r, routes, before, pauses[r.Name]); isKnown {
			rec = append(rec, m)
		}
	}
	return rec
}

// WouldChange reports whether one of the mappings would change what its keys mean.
func WouldChange(c ledger.Control, routes route.Routes) bool {
	rec := readRecord(c, routes)
	return slices.ContainsFunc(routes, func(r *route.Route) bool { return rec.describeChange(r, routes) != "" })
}

// DescribeRecorded returns a text for the meanings that the job works with.
func DescribeRecorded(c ledger.Control) string { return readRecord(c, nil).describeActive() }

// DescribeWanted returns what DescribeRecorded does once the job works with these mappings.
func DescribeWanted(routes route.Routes) string { return newRecord(routes).describeActive() }

// RestoreRecord records the meanings of the mappings of a load, if the job is halted and Redis has lost its record.
func RestoreRecord(ctx context.Context, records *ledger.Ledger, routes route.Routes) error {
	c, err := records.ReadControl(ctx)
	if err != nil || !c.IsHalted() || len(readRecord(c, routes)) > 0 {
		return err
	}
	_, err = records.RecordReview(ctx, c, ledger.Review{Meanings: newRecord(routes).encode()})
	return err
}

// newRecord returns a record of just these mappings.
func newRecord(routes route.Routes) (rec record) {
	for _, r := range routes {
		rec = rec.with(Of(r))
	}
	return rec
}

// describeActive leaves out the meanings of removed mappings, and all that an edit can change without harm.
func (rec record) describeActive() string {
	var texts []string
	for _, m := range rec {
		if m.Mapping != "" {
			m.Mapping, m.Table = "", ""
			m.Accepts, m.NameTypes, m.AlsoTaken, m.Erasing, m.FormerErasing = nil, nil, nil, nil, nil
			m.OpensFields = false
			m.OnlyUpdates = false
			m.IgnoresOrder = false
			m.ScanDelay = 0
			texts = append(texts, record{m}.encode())
		}
	}
	slices.Sort(texts)
	return strings.Join(texts, "")
}

// guessFormer returns the meaning of a mapping's keys under a released worker, as far as that has recorded it.
func guessFormer(r *route.Route, routes route.Routes, before ledger.Mappings, pause ledger.Pause) (m Meaning, isKnown bool) {
	m = Of(r)
	overlaps := func(r *route.Route, keys string) bool {
		return findSharedName(r.Mapper.Keys, (&Meaning{Keys: keys}).parseKeys()) != ""
	}
	// Such a worker has recorded the patterns that it took (before.Taken), and a hash for each mapping (before.Tables). The
	// keys of r were taken if r covers such a pattern, and no other mapping still takes that one.
	wasTaken := pause.IsOfFormerTake() || slices.ContainsFunc(before.Taken, func(keys string) bool {
		return r.Mapper.Keys.Covers((&Meaning{Keys: keys}).parseKeys()) && !slices.ContainsFunc(routes, func(other *route.Route) bool {
			return other != r && other.Take && other.Mapper.Keys.Text == keys
		})
	})
	// r may be a former take whose pattern was edited: a taken pattern overlaps its own, or belongs to no mapping any more.
	hasNewPattern := slices.ContainsFunc(before.Taken, func(keys string) bool {
		return overlaps(r, keys) || !slices.ContainsFunc(routes, func(r *route.Route) bool { return overlaps(r, keys) })
	})
	wasMirrored := !hasNewPattern && before.Tables[r.Name] != ""
	sharesRowsNow := r.WouldOwnRows && !r.OwnsRows && r.Mapper.Type != rows.Stream
	hadTableAlone := r.Name != r.Table.Name && before.Tables[r.Table.Name] == r.RowsHash
	switch {
	case wasTaken && !r.Take:
		m.IsTaken = true
	case r.Take && wasMirrored:
		m.IsTaken = false
	case sharesRowsNow && hadTableAlone:
		m.OwnsRows = true
	default: // nothing shows a change
		return m, false
	}
	return m, true
}

// find returns the index of the meaning with the same patterns as a mapping's, or -1.
func (rec record) find(now *Meaning) int {
	return slices.IndexFunc(rec, func(m Meaning) bool { return m.isOfSameData(now) && m.findSharedKey(now) != "" })
}

// findErasing returns the fields whose absence has erased a value under a mapping until now, or nil if they are unknown.
// An edit may have replaced them all, and also the keys.
func (rec record) findErasing(now *Meaning, routes route.Routes) []string {
	i := rec.find(now)
	// Without a meaning for these patterns, take the newest one for the same data or table that no present mapping has.
	for n := len(rec) - 1; i < 0 && n >= 0; n-- {
		isInUse := slices.ContainsFunc(routes, func(r *route.Route) bool {
			other := Of(r)
			return rec.find(&other) == n
		})
		if !isInUse && (rec[n].isOfSameData(now) || rec[n].Table == now.Table) {
			i = n
		}
	}
	switch {
	case i < 0:
		return nil
	case rec[i].Erasing == nil: // a released worker has recorded it
		return rec[i].Fields
	}
	return rec[i].erasingBefore(now)
}

// describeChange says what a mapping would change, or returns "". Without a meaning for its very patterns, those count
// whose keys it gets now.
func (rec record) describeChange(r *route.Route, routes route.Routes) string {
	now := Of(r)
	if i := rec.find(&now); i >= 0 {
		return now.describeChange(&rec[i])
	}
	for _, before := range slices.Backward(rec) {
		owner, _ := routes.Match(now.findSharedKey(&before))
		if owner != nil && slices.Contains(owner.Family, r) && !before.isOfFamily(r) {
			return now.describeChange(&before)
		}
	}
	return ""
}

// isOfFamily reports whether another mapping that shares the keys of r still has this meaning.
func (m *Meaning) isOfFamily(r *route.Route) bool {
	return slices.ContainsFunc(r.Family, func(other *route.Route) bool {
		now := Of(other)
		return other != r && m.isOfSameData(&now) && now.agreesWith(m)
	})
}

// with returns the record after a mapping has got its meaning.
func (rec record) with(now Meaning) record {
	rec = slices.Clone(rec)
	if i := rec.find(&now); i >= 0 {
		rec[i] = now
		return rec
	}
	return append(slices.DeleteFunc(rec, func(m Meaning) bool { // the mapping has all keys of these now
		return m.Mapping == "" && now.parseKeys().Covers(m.parseKeys()) && now.Names == m.Names && now.findSharedKey(&m) != ""
	}), now)
}

// trimmed returns the record with the present names, and without the oldest meanings of removed mappings.
func (rec record) trimmed(routes route.Routes) (kept record) {
	names := make(map[int]string)
	for _, r := range routes {
		now := Of(r)
		names[rec.find(&now)] = r.Name
	}
	surplus := len(rec) - len(routes) - maxFormer
	for i, m := range rec {
		m.Mapping = names[i]
		if m.Mapping == "" && surplus > 0 {
			surplus--
			continue
		}
		if m.Mapping == "" && m.OwnsEntries != "" {
			m.OwnsEntries = formerEntries
		}
		kept = append(kept, m)
	}
	return kept
}

// movePauses returns the changes that keep the pauses of operators with their mappings and tables, although an edit has
// added mappings or changed their names.
func (rec record) movePauses(c ledger.Control, routes route.Routes) map[string]*ledger.Pause {
	pauses, moves := c.Pauses(), make(map[string]*ledger.Pause)
	for _, name := range slices.Sorted(maps.Keys(pauses)) {
		p := pauses[name]
		if name == "" || p.Auto || p.Change != "" { // the pause of the whole job, or not an operator's
			continue
		}
		// The heirs are the mappings that have this pause after the edit.
		heirs := routes.Filter(func(r *route.Route) bool {
			now := Of(r)
			i := rec.find(&now)
			isNew := i < 0 || rec[i].Mapping == ""
			isNameGone := !slices.Contains(routes.Names(), name)
			isOfTable := strings.EqualFold(r.Table.Name, p.Table) || r.Table.Name == name
			hadTheName := !isNew && rec[i].Mapping == name
			getsTheName := isNew && r.Name == name
			return hadTheName || getsTheName || (isOfTable && (isNew || isNameGone))
		})
		if _, isSet := moves[name]; !isSet && len(heirs) > 0 {
			moves[name] = nil // removes the pause, unless an heir has this name
		}
		for _, r := range heirs {
			moves[r.Name] = &p
		}
	}
	return moves
}
