package configguard

import (
	"cmp"
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A history maintains the active worker's firstUses. They are stored in the control hash, where other jobs read them.
// The database has a summary for each key pattern, which outlasts an emptied Redis and a new prefix or job name.
type history struct {
	job    *job.Job
	tables *dialect.DB
	pool   *sql.DB

	uses    firstUses
	current map[*route.Route]int        // the index in uses of each mapping that consumes; nil until load has succeeded
	rows    map[string]dialect.FirstUse // the summaries in the database, by patternID
}

// An origin says who wrote a summary, and about what. All strings are hashes.
type origin struct {
	Job       string `json:"job"`       // the prefix and the job's name
	Server    string `json:"server"`    // the database's name and server
	Address   string `json:"address"`   // the database's name and address
	Keys      string `json:"keys"`      // the keySet
	Forgotten int64  `json:"forgotten"` // ledger.Control.ForgottenEpoch
}

func (h *history) originOf(c ledger.Control, keys keySet) origin {
	at := c.Locations().Current
	return origin{
		Job:       hashOf(h.job.Keys.Control),
		Server:    hashOf(at.Name, at.Schema, at.Server),
		Address:   hashOf(at.Name, at.Schema, at.Address),
		Keys:      hashOf(keys.encode()),
		Forgotten: c.ForgottenEpoch(),
	}
}

// inherits reports whether a job may rely on a summary. It may not if the summary came with a copy of another job's
// database, as is usual for staging, or if the job has since been forgotten, which hands its keys over.
func (o origin) inherits(writer origin) bool {
	if o.Job == writer.Job {
		return o.Forgotten <= writer.Forgotten
	}
	return o.Server == writer.Server || o.Address == writer.Address
}

func hashOf(texts ...string) string {
	const hashBytes = 8
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", texts))
	return hex.EncodeToString(sum[:hashBytes])
}

// patternID identifies the patterns of a keySet, whatever their placeholders are called.
func patternID(keys keySet) string {
	return hashOf(hashOf(keys.Source.parseKeys().Literals...), hashOf(keys.Source.parseNames().Literals...))
}

// update records the mappings that are new or have begun to consume. Only the first call can fail.
func (h *history) update(ctx context.Context, c ledger.Control, reg *registry) error {
	now := c.ReadAt().UnixMicro()
	if h.current == nil {
		if err := h.load(ctx, c, reg); err != nil {
			return err
		}
	} else {
		for _, r := range h.findBegun(c) {
			when := &h.uses[h.current[r]].When
			when.Latest = now
			if !when.isUndated() {
				when.Earliest = now
			}
		}
	}

	if err := h.writeSummaries(ctx, c); err != nil {
		h.job.WarnOnce("", "failed to record the job's key patterns in the database; will retry", "error", err)
	}
	return nil
}

// findBegun returns the mappings that have consumed entries, and aren't yet recorded as having done so.
func (h *history) findBegun(c ledger.Control) (begun []*route.Route) {
	for r, i := range h.current {
		if !h.uses[i].When.hasConsumed() && hasMatched(c, r) {
			begun = append(begun, r)
		}
	}
	return begun
}

// hasMatched ignores the matches of a mapping that is paused for an owner, because they predate its last edit.
func hasMatched(c ledger.Control, r *route.Route) bool {
	reader := r.Reader()
	return c.HasMatched(reader.Name, reader.Patterns) && !c.MappingPause(r.Name).HasOwner()
}

// load reads the history, and gives each mapping that consumes its place in it.
func (h *history) load(ctx context.Context, c ledger.Control, reg *registry) (err error) {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	if h.rows, err = h.tables.ReadFirstUses(ctx, h.pool); err != nil {
		return err
	}

	stored := readFirstUses(c)
	known := make(map[string]firstUse)
	for _, use := range stored {
		known[use.Keys.encode()] = use
	}

	rec := readRecord(c, h.job.Routes)
	h.current = make(map[*route.Route]int)
	for _, r := range h.job.Routes.Filter(Consumes) {
		keys := keySetOf(r)
		before, isKnown := known[keys.encode()]
		when := before.When
		summary, isExact, isInherited := h.findSummary(c, keys)
		switch {
		case isKnown && when.hasConsumed():
		case isInherited && isExact && (!isKnown || summary.hasConsumed()):
			when = summary
		case isKnown:
		case len(stored.overlapping(keys)) > 0: // an edit, whose older keys are still in the history
			when = period{Earliest: c.ReadAt().UnixMicro()}
		case isInherited:
			when = summary
		case !h.hasRunUndated(c, rec, reg, r):
			when = period{Earliest: c.ReadAt().UnixMicro()}
		}

		// An earlier worker consumed entries without recording when.
		if (isKnown || when.isUndated()) && !when.hasConsumed() && hasMatched(c, r) {
			when.Latest = c.ReadAt().UnixMicro()
		}
		h.current[r] = len(h.uses)
		h.uses = append(h.uses, firstUse{Keys: keys, When: when, IsCurrent: true, YieldedTo: before.YieldedTo})
	}

	h.appendFormer(stored)
	return nil
}

// appendFormer adds the uses that no longer describe a mapping. Beyond maxFormer, it keeps the oldest.
func (h *history) appendFormer(stored firstUses) {
	isListed := make(map[string]bool)
	for _, use := range h.uses {
		isListed[use.Keys.encode()] = true
	}

	slices.SortStableFunc(stored, func(a, b firstUse) int { return cmp.Compare(a.When.Earliest, b.When.Earliest) })
	for _, use := range stored {
		if !isListed[use.Keys.encode()] && len(h.uses) < len(h.current)+maxFormer {
			use.IsCurrent = false
			h.uses = append(h.uses, use)
		}
	}
}

// findSummary returns what the database knows about the patterns of keys. isExact means that it describes these very keys.
func (h *history) findSummary(c ledger.Control, keys keySet) (when period, isExact, isInherited bool) {
	row := h.rows[patternID(keys)]
	ours := h.originOf(c, keys)
	var writer origin
	if json.Unmarshal([]byte(row.Origin), &writer) != nil || !ours.inherits(writer) {
		return period{}, false, false
	}

	when = period{Earliest: row.Earliest, Latest: row.Latest}
	isExact = ours.Keys == writer.Keys
	if !isExact && when.hasConsumed() {
		when.Latest = c.ReadAt().UnixMicro() // some of the keys may be new
	}
	return when, isExact, true
}

// hasRunUndated reports whether a mapping without a history may have run on a release that kept none.
func (h *history) hasRunUndated(c ledger.Control, rec *indexedRecord, reg *registry, r *route.Route) bool {
	if wasHandedOver := c.ForgottenEpoch() > 0 && !hasMatched(c, r); wasHandedOver {
		return false
	}

	current := Of(r)
	keys := keySetOf(r)
	_, hasMoved := reg.findFormerConsumer(&current)
	isRecorded := slices.ContainsFunc(rec.record, func(m Meaning) bool { return keys.overlaps(keySet{Source: m}) })

	// A copy of a database also seems to have lost its state in Redis, but it has the original's summary.
	_, hasSummary := h.rows[patternID(keys)]
	hasLostRecord := c.Meanings() == "" && (c.IsHalted() || c.Generation() > 0) && !hasSummary
	return hasMoved || isRecorded || hasLostRecord
}

// writeSummaries updates the outdated summaries in the database.
func (h *history) writeSummaries(ctx context.Context, c ledger.Control) error {
	if c.Database() == "" { // Redis has just lost the control hash, and with it the database's location
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, job.CheckInterval)
	defer cancel()

	current, former := h.uses[:len(h.current)], h.uses[len(h.current):]
	isWritten := make(map[string]bool)
	for _, use := range current {
		id := patternID(use.Keys)
		if isWritten[id] {
			continue // several mappings read different fields of the same keys
		}
		isWritten[id] = true

		writer, _ := json.Marshal(h.originOf(c, use.Keys)) // an origin has no field that can fail to encode
		row := dialect.FirstUse{Earliest: use.When.Earliest, Latest: use.When.Latest, Origin: string(writer)}
		for _, older := range former.overlapping(use.Keys) {
			row.Earliest = min(row.Earliest, older.When.Earliest)
		}
		if row == h.rows[id] {
			continue
		}
		if err := h.tables.WriteFirstUse(ctx, h.pool, id, row); err != nil {
			return err
		}
		h.rows[id] = row
	}
	return nil
}
