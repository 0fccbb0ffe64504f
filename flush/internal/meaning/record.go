package meaning

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A record has the meanings that a job has worked with, the newest last. It keeps those of removed mappings, because
// their keys may get a mapping again. Its methods do no I/O.
type record []Meaning

// maxFormer is how many meanings of removed mappings a record keeps.
const maxFormer = 50

// removedScope replaces Meaning.DeleteScope when a mapping is removed. Redis and the table may then drift apart.
// Because this value matches no real one, the mapping's deletions are checked again if it is added back.
const removedScope = "former"

// isRemoved reports whether the mapping of a recorded meaning has been removed from the config.
func (m *Meaning) isRemoved() bool { return m.Mapping == "" }

func (rec record) encode() string {
	text, _ := json.Marshal(rec) // a Meaning has no field that can fail to encode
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

// DescribeRecorded returns a fingerprint of the meanings that the job last ran with, for comparison with
// DescribeWanted.
func DescribeRecorded(c ledger.Control) string { return readRecord(c, nil).fingerprint() }

// DescribeWanted returns the fingerprint that DescribeRecorded will return once the job runs with the given mappings.
func DescribeWanted(routes route.Routes) string { return newRecord(routes).fingerprint() }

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

// fingerprint encodes the meanings of the current mappings, without the settings that are safe to change.
func (rec record) fingerprint() string {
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

// index returns the index of the meaning that has the same patterns as current and reads some of the same data, or -1.
// The patterns alone aren't enough, because two mappings can read different fields of one hash.
func (rec record) index(current *Meaning) int {
	return slices.IndexFunc(rec, func(m Meaning) bool { return m.hasSamePatterns(current) && m.findSharedKey(current) != "" })
}

// lookup is like index, but returns the recorded meaning itself.
func (rec record) lookup(current *Meaning) (recorded *Meaning, found bool) {
	i := rec.index(current)
	if i < 0 {
		return nil, false
	}
	return &rec[i], true
}

// with returns a copy of the record in which current is added or updated. Adding it drops the meanings of removed
// mappings whose Redis keys it takes over completely.
func (rec record) with(current Meaning) record {
	rec = slices.Clone(rec)
	if i := rec.index(&current); i >= 0 {
		rec[i] = current
		return rec
	}
	superseded := func(m Meaning) bool {
		return m.isRemoved() && current.parseKeys().Covers(m.parseKeys()) && current.Names == m.Names && current.findSharedKey(&m) != ""
	}
	return append(slices.DeleteFunc(rec, superseded), current)
}

// trimmed returns a copy of the record in which each meaning has its mapping's current name, or is marked as removed.
// It drops the oldest removed meanings beyond maxFormer.
func (rec record) trimmed(routes route.Routes) (kept record) {
	names := make(map[int]string) // current mapping names, by index in rec
	for _, r := range routes {
		current := Of(r)
		names[rec.index(&current)] = r.Name
	}
	removedCount := len(rec) - len(routes) // too low while some mappings aren't recorded yet
	surplus := removedCount - maxFormer
	for i, m := range rec {
		m.Mapping = names[i]
		if m.isRemoved() && surplus > 0 {
			surplus--
			continue
		}
		if m.isRemoved() && m.DeleteScope != "" {
			m.DeleteScope = removedScope
		}
		kept = append(kept, m)
	}
	return kept
}
