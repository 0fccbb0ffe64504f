package configguard

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A record has the meanings that a job has run with, in the order they were added. It keeps those of removed
// mappings, because their keys may get a mapping again. Its methods do no I/O.
type record []Meaning

// maxFormer is how many meanings of removed mappings a record keeps.
const maxFormer = 50

// expiredScope replaces a Meaning.DeleteScope when Redis and the table may have drifted apart, because the mapping was
// removed or Redis has lost data. It matches no real scope, so the deletions are checked again before the mapping runs.
const expiredScope = "former"

// isRemoved reports whether the mapping of a recorded meaning has been removed from the config.
func (m *Meaning) isRemoved() bool { return m.Mapping == "" }

func (m *Meaning) markRemoved() {
	m.Mapping = ""
	m.expireDeleteScope()
}

func (m *Meaning) expireDeleteScope() {
	if m.DeleteScope != "" {
		m.DeleteScope = expiredScope
	}
}

func (rec record) encode() string {
	text, _ := json.Marshal(rec) // a Meaning has no field that can fail to encode
	return string(text)
}

// readRecord returns a job's record. If the job has only run on a release that stores no meanings, it infers
// what it can.
func readRecord(c ledger.Control, routes route.Routes) *indexedRecord {
	if c.Meanings() == "" {
		return guessRecord(c, routes).indexed()
	}
	var stored record
	_ = json.Unmarshal([]byte(c.Meanings()), &stored) // an unreadable record counts as none
	rec := stored.indexed()

	pauses := c.Pauses()
	for _, r := range routes {
		if pause := pauses[r.Name]; isReviewPause(pause) {
			rec.dropAssumedDeltas(r, pause)
		}
	}
	return rec
}

// Recorded returns the meanings of the mappings that the job last ran with.
func Recorded(c ledger.Control) []Meaning {
	return slices.DeleteFunc(readRecord(c, nil).record, func(m Meaning) bool { return m.isRemoved() })
}

// DescribeRecorded returns a fingerprint of the meanings that the job last ran with, for comparison with
// DescribeWanted.
func DescribeRecorded(c ledger.Control) string { return readRecord(c, nil).fingerprint() }

// DescribeWanted returns the fingerprint that DescribeRecorded will return once the job runs with the given
// mappings.
func DescribeWanted(routes route.Routes) string { return newRecord(routes).fingerprint() }

// RestoreRecord records the meanings of the given mappings during a load. It does nothing unless the job is
// halted and Redis has lost its record.
func RestoreRecord(ctx context.Context, jobLedger *ledger.Ledger, routes route.Routes) error {
	c, err := jobLedger.ReadControl(ctx)
	if err != nil {
		return err
	}
	if !c.IsHalted() || len(readRecord(c, routes).record) > 0 {
		return nil
	}
	_, err = jobLedger.RecordReview(ctx, c, ledger.Review{Meanings: newRecord(routes).encode()})
	return err
}

// newRecord returns a record of just these mappings.
func newRecord(routes route.Routes) record {
	rec := record(nil).indexed()
	for _, r := range routes {
		rec.put(Of(r))
	}
	return rec.record
}

// fingerprint encodes the meanings of the current mappings, without the settings that are safe to change.
func (rec record) fingerprint() string {
	var texts []string
	for _, m := range rec {
		if m.isRemoved() {
			continue
		}
		m.clearSafeSettings()
		texts = append(texts, record{m}.encode())
	}
	slices.Sort(texts)
	return strings.Join(texts, "")
}

func (m *Meaning) clearSafeSettings() {
	m.Mapping = ""
	m.Table = ""
	m.Accepts = nil
	m.NameTypes = nil
	m.AlsoTaken = nil
	m.Erasing = nil
	m.FormerErasing = nil
	m.OpensFields = false
	m.OnlyUpdates = false
	m.Inserts = nil
	m.IgnoresOrder = false
	m.IsCount = false
	m.ScanDelay = 0
}

// updated returns the record to store after a review. active has the meanings of the mappings that may run, so a
// paused mapping keeps its recorded meaning.
func (rec record) updated(routes route.Routes, active []Meaning) record {
	// Mark the removed mappings first, so that the active ones can supersede them.
	next := rec.renamedFor(routes).trimmed(len(routes)).indexed()
	for _, m := range active {
		next.put(m)
	}

	// Repeat both steps, because the loop may have replaced meanings or made the record too long.
	return next.renamedFor(routes).trimmed(len(routes))
}

// supersedes reports whether old belongs to a removed mapping whose Redis keys m takes over completely.
func (m *Meaning) supersedes(old Meaning) bool {
	if !old.isRemoved() {
		return false
	}
	coversKeys := m.parseKeys().Covers(old.parseKeys())
	hasSameEntryPattern := m.Names == old.Names
	return coversKeys && hasSameEntryPattern && m.sharesKeysWith(old)
}

// renamedFor returns a copy of the record in which each meaning has its mapping's current name, or is marked as
// removed.
func (rec record) renamedFor(routes route.Routes) (renamed record) {
	names := rec.indexed().mappingNamesByIndex(routes)
	for i, m := range rec {
		if name, inUse := names[i]; inUse {
			m.Mapping = name
		} else {
			m.markRemoved()
		}
		renamed = append(renamed, m)
	}
	return renamed
}

// trimmed returns a copy of the record with room for mappingCount meanings plus maxFormer. It drops only those of
// removed mappings, oldest first.
func (rec record) trimmed(mappingCount int) (kept record) {
	surplus := len(rec) - (mappingCount + maxFormer)
	for _, m := range rec {
		if m.isRemoved() && surplus > 0 {
			surplus--
			continue
		}
		kept = append(kept, m)
	}
	return kept
}
