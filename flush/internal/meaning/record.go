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

// A record has the meanings that a job has worked with, the newest last. It keeps those of removed mappings, because
// their keys may get a mapping again. Its methods do no I/O.
type record []Meaning

// maxFormer is how many meanings of removed mappings a record keeps.
const maxFormer = 50

// formerEntries replaces Meaning.OwnsEntries when a mapping is removed. Redis and the table may then drift apart.
// Because this value matches no real one, the mapping's deletions are checked again if it is added back.
const formerEntries = "former"

// isRemoved reports whether the mapping of a recorded meaning has been removed from the config.
func (m *Meaning) isRemoved() bool { return m.Mapping == "" }

func (rec record) encode() string {
	text, _ := json.Marshal(rec) // texts can always be encoded
	return string(text)
}

// readRecord returns a job's record. If the job has only run on a release that stores no meanings, it infers what it can.
func readRecord(c ledger.Control, routes route.Routes) (rec record) {
	if c.Meanings() != "" {
		_ = json.Unmarshal([]byte(c.Meanings()), &rec) // an unreadable record counts as none
		return rec
	}
	before := c.Mappings()
	pauses := c.Pauses()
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

// DescribeRecorded returns a fingerprint of the meanings that the job last ran with, for comparison with
// DescribeWanted.
func DescribeRecorded(c ledger.Control) string { return readRecord(c, nil).describeActive() }

// DescribeWanted returns the fingerprint that DescribeRecorded will return once the job runs with the given mappings.
func DescribeWanted(routes route.Routes) string { return newRecord(routes).describeActive() }

// RestoreRecord records the meanings of the given mappings during a load. It does nothing unless the job is halted and
// Redis has lost its record.
func RestoreRecord(ctx context.Context, records *ledger.Ledger, routes route.Routes) error {
	c, err := records.ReadControl(ctx)
	if err != nil {
		return err
	}
	if !c.IsHalted() || len(readRecord(c, routes)) > 0 {
		return nil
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

// describeActive encodes the meanings of the current mappings, without the settings that are safe to change.
func (rec record) describeActive() string {
	var texts []string
	for _, m := range rec {
		if m.isRemoved() {
			continue
		}
		m.Mapping = ""
		m.Table = ""
		m.Accepts = nil
		m.NameTypes = nil
		m.AlsoTaken = nil
		m.Erasing = nil
		m.FormerErasing = nil
		m.OpensFields = false
		m.OnlyUpdates = false
		m.IgnoresOrder = false
		m.ScanDelay = 0
		texts = append(texts, record{m}.encode())
	}
	slices.Sort(texts)
	return strings.Join(texts, "")
}

// guessFormer infers a mapping's meaning under a release that stored no meanings. Such a release recorded only the patterns
// that it consumed (before.Taken) and a hash of each mapping (before.Tables).
func guessFormer(r *route.Route, routes route.Routes, before ledger.Mappings, pause ledger.Pause) (m Meaning, isKnown bool) {
	m = Of(r)
	wasTaken := pause.IsOfFormerTake() || coversFormerTake(r, routes, before.Taken)
	wasMirrored := !mayBeEditedTake(r, routes, before.Taken) && before.Tables[r.Name] != ""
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

// coversFormerTake reports whether r covers a formerly consumed pattern that no other mapping still consumes.
func coversFormerTake(r *route.Route, routes route.Routes, taken []string) bool {
	for _, pattern := range taken {
		stillTaken := slices.ContainsFunc(routes, func(other *route.Route) bool {
			return other != r && other.Take && other.Mapper.Keys.Text == pattern
		})
		if !stillTaken && r.Mapper.Keys.Covers(parseStoredPattern(pattern)) {
			return true
		}
	}
	return false
}

// mayBeEditedTake reports whether r may be a former take mapping with an edited pattern. That is possible if a formerly
// consumed pattern overlaps r, or overlaps no mapping at all.
func mayBeEditedTake(r *route.Route, routes route.Routes, taken []string) bool {
	for _, text := range taken {
		pattern := parseStoredPattern(text)
		overlaps := func(other *route.Route) bool { return findSharedName(other.Mapper.Keys, pattern) != "" }
		if overlaps(r) || !slices.ContainsFunc(routes, overlaps) {
			return true
		}
	}
	return false
}

// find returns the index of the meaning with the same patterns as a mapping's, or -1.
func (rec record) find(now *Meaning) int {
	return slices.IndexFunc(rec, func(m Meaning) bool { return m.hasSamePatterns(now) && m.findSharedKey(now) != "" })
}

// findErasing returns a mapping's erasing fields before its latest edit, or nil if they are unknown.
func (rec record) findErasing(now *Meaning, routes route.Routes) []string {
	before := rec.findPredecessor(now, routes)
	if before == nil {
		return nil
	}
	if before.Erasing == nil { // recorded by an earlier release
		return before.Fields
	}
	return before.erasingBefore(now)
}

// findPredecessor returns a mapping's recorded meaning, or nil. An edit may have replaced all of its fields, or its key
// pattern, so the fallback is the newest unused meaning for the same data or table.
func (rec record) findPredecessor(now *Meaning, routes route.Routes) *Meaning {
	if i := rec.find(now); i >= 0 {
		return &rec[i]
	}
	for i := range slices.Backward(rec) {
		inUse := slices.ContainsFunc(routes, func(r *route.Route) bool {
			other := Of(r)
			return rec.find(&other) == i
		})
		if !inUse && (rec[i].hasSamePatterns(now) || rec[i].Table == now.Table) {
			return &rec[i]
		}
	}
	return nil
}

// describeChange explains why a mapping is an unsafe change, or returns "". If its exact patterns aren't recorded, it is
// compared with the newest meaning whose keys it takes over.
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

// isOfFamily reports whether m still describes another mapping in r's family, which is the group of mappings that read
// the same Redis keys. If so, r was added alongside that mapping and doesn't replace it.
func (m *Meaning) isOfFamily(r *route.Route) bool {
	return slices.ContainsFunc(r.Family, func(other *route.Route) bool {
		now := Of(other)
		return other != r && m.hasSamePatterns(&now) && now.agreesWith(m)
	})
}

// with returns a copy of the record in which now is added or updated.
func (rec record) with(now Meaning) record {
	rec = slices.Clone(rec)
	if i := rec.find(&now); i >= 0 {
		rec[i] = now
		return rec
	}
	superseded := func(m Meaning) bool {
		return m.isRemoved() && now.parseKeys().Covers(m.parseKeys()) && now.Names == m.Names && now.findSharedKey(&m) != ""
	}
	return append(slices.DeleteFunc(rec, superseded), now)
}

// trimmed returns a copy of the record in which each meaning has its mapping's current name, or is marked as removed.
// It drops the oldest removed meanings beyond maxFormer.
func (rec record) trimmed(routes route.Routes) (kept record) {
	names := make(map[int]string)
	for _, r := range routes {
		now := Of(r)
		names[rec.find(&now)] = r.Name
	}
	surplus := len(rec) - len(routes) - maxFormer
	for i, m := range rec {
		m.Mapping = names[i]
		if m.isRemoved() && surplus > 0 {
			surplus--
			continue
		}
		if m.isRemoved() && m.OwnsEntries != "" {
			m.OwnsEntries = formerEntries
		}
		kept = append(kept, m)
	}
	return kept
}

// movePauses returns the changes that make operators' pauses follow their mappings and tables when mappings are added
// or renamed. The result is keyed by mapping name, and a nil value removes that mapping's pause.
func (rec record) movePauses(c ledger.Control, routes route.Routes) map[string]*ledger.Pause {
	pauses := c.Pauses()
	moves := make(map[string]*ledger.Pause)
	for _, name := range slices.Sorted(maps.Keys(pauses)) {
		p := pauses[name]
		isOfWholeJob := name == ""
		isByOperator := !p.Auto && p.Change == ""
		if isOfWholeJob || !isByOperator {
			continue
		}
		// The heirs are the mappings that have this pause after the edit.
		heirs := routes.Filter(func(r *route.Route) bool {
			now := Of(r)
			i := rec.find(&now)
			isNew := i < 0 || rec[i].isRemoved()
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
