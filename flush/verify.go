package flush

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// VerifyOptions say what Engine.Verify compares, and whether it repairs differences.
type VerifyOptions struct {
	// Table is the name or table of the mappings to verify; "" means all.
	Table string

	// Sample is how many keys of each mapping are compared, chosen at random. 0 compares
	// all keys, and also looks for rows without a key.
	Sample int

	// Repair marks the keys that differ, so that the active process flushes them again. If Redis has
	// lost the job's data, Verify refuses that with ErrEmptied.
	Repair bool

	// Deletes is, with Repair, the largest share of a table's rows, from 0 to 1, that may
	// be deleted because their keys no longer exist. If there are more, none is deleted.
	Deletes float64

	// Differences is how many differences of each mapping are returned. 0 means 20.
	Differences int

	// Progress, which may be nil, is called from time to time.
	Progress func(Progress)
}

// Verified is the result for one mapping. With Mapping.Each, it counts entries instead of keys, except in Repaired.
type Verified struct {
	Table      string `json:"table"`
	Keys       int    `json:"keys"` // that were compared
	Rows       int    `json:"rows"` // that were checked for a key
	Same       int    `json:"same"`
	Differ     int    `json:"differ"`     // keys whose rows are wrong
	Orphans    int    `json:"orphans"`    // rows, or groups of rows, whose key no longer exists
	Pending    int    `json:"pending"`    // keys that have changed and are not flushed yet, which counts as no difference
	Parked     int    `json:"parked"`     // keys that are parked
	Unreadable int    `json:"unreadable"` // keys whose value can't become a row, and that are not parked
	Repaired   int    `json:"repaired"`   // keys that were marked
	Deleted    int    `json:"deleted"`    // keys that were marked as deleted
	TooMany    bool   `json:"too_many"`   // there are more orphans than may be deleted, so none is deleted

	Differences []Difference `json:"differences,omitempty"` // some of them

	Dropped     int    `json:"dropped,omitempty"`      // keys that have no row, which NoRowDrop allows
	KeepsRows   bool   `json:"keeps_rows,omitempty"`   // the mapping deletes no rows, so rows without a key are not looked for
	NotCompared string `json:"not_compared,omitempty"` // why Verify can't judge the mapping
}

// Verify compares keys with their rows, field by field, while both may change: a marked key is no
// difference, and a key that seems to differ is read again. Of streams, it only checks that the
// database has their entries. A key differs if flushing it would change its row, so with Max the row may be larger.
// Some mappings can't be judged, see Verified.NotCompared.
func (e *Engine) Verify(ctx context.Context, s *SQL, o VerifyOptions) ([]Verified, error) {
	routes, err := e.routes.ofTable(o.Table)
	if err != nil {
		return nil, err
	}
	if err := s.checkRoutes(e.routes); err != nil {
		return nil, err
	}
	if o.Sample < 0 || !(o.Deletes >= 0 && o.Deletes <= 1) || o.Deletes > 0 && !o.Repair {
		return nil, errors.New("flush: verify: Sample can't be negative, and Deletes is a share from 0 to 1 that needs Repair")
	}
	if o.Differences == 0 {
		o.Differences = 20
	}
	o.Differences = max(0, o.Differences)
	if err := e.checkRepair(ctx, s, routes, &o); err != nil {
		return nil, err
	}
	all := make([]Verified, len(routes))
	var vs []*verifier
	for i, r := range routes {
		all[i] = Verified{Table: r.name, KeepsRows: r.table.KeepsRows, NotCompared: e.routes.whyNotComparable(r)}
		if all[i].NotCompared == "" {
			vs = append(vs, &verifier{engine: e, sink: s, route: r, o: o, found: &all[i]})
		}
	}
	return all, e.runVerifiers(ctx, vs)
}

// runVerifiers walks through the keys once for all mappings.
func (e *Engine) runVerifiers(ctx context.Context, vs []*verifier) error {
	var walked routes
	for _, v := range vs {
		walked = append(walked, v.route)
	}
	walked = walked.readers()
	err := e.walkKeys(ctx, walked, func(i int, keys []string, share float64) (err error) {
		for _, v := range vs {
			switch {
			case err != nil || v.route.family[0] != walked[i]:
			case v.o.Sample > 0:
				v.sample(keys)
			default:
				v.progress(share / 2)
				err = v.compare(ctx, keys)
			}
		}
		return err
	})
	for i, v := range vs {
		if err != nil {
			break
		}
		err = v.finish(ctx, func(share float64) { v.progress((1 + (float64(i)+share)/float64(len(vs))) / 2) })
	}
	return err
}

// checkRepair refuses a repair that could destroy good rows.
func (e *Engine) checkRepair(ctx context.Context, s *SQL, routes []*route, o *VerifyOptions) error {
	if !o.Repair {
		return nil
	}
	emptied, err := e.IsEmptied(ctx, s)
	if emptied {
		return ErrEmptied
	}
	for _, r := range routes {
		if err == nil && o.Deletes > 0 && !r.table.KeepsRows {
			err = s.checkDeletes(ctx, r)
		}
	}
	return err
}

// sample puts some of the keys into the sample of the mapping.
func (v *verifier) sample(keys []string) {
	for _, key := range keys {
		v.seen++
		if len(v.sampled) < v.o.Sample {
			v.sampled = append(v.sampled, key)
		} else if i := rand.IntN(v.seen); i < len(v.sampled) {
			v.sampled[i] = key
		}
	}
}

// finish does the work after the walk: it compares the sample, or looks for rows without a key.
func (v *verifier) finish(ctx context.Context, progress func(share float64)) error {
	for chunk := range slices.Chunk(v.sampled, source.MaxKeys) {
		if err := v.compare(ctx, chunk); err != nil {
			return err
		}
		progress(min(1, float64(v.found.Keys)/float64(len(v.sampled))))
	}
	if v.o.Sample > 0 || v.found.KeepsRows || v.route.source() == Streams { // trimmed entries of a stream stay in the database
		return nil
	}
	return v.findOrphans(ctx, progress)
}

// findOrphans looks for rows whose key no longer exists.
func (v *verifier) findOrphans(ctx context.Context, progress func(share float64)) error {
	var after []any
	for {
		keys, err := v.sink.tables.Keys(ctx, v.sink.db, v.route.table, after, source.MaxKeys)
		if err != nil {
			return fmt.Errorf("flush: table %s: %w", v.route.name, err)
		}
		if len(keys) == 0 {
			progress(1)
			return v.deleteOrphans(ctx)
		}
		after = keys[len(keys)-1]
		v.found.Rows += len(keys)
		if err := v.checkRows(ctx, keys); err != nil {
			return err
		}
		// The number of rows is not known before; most rows have a key.
		progress(0.5 + 0.5*min(0.99, float64(v.found.Rows)/float64(max(1, v.found.Keys))))
	}
}

// checkRows notes the rows of these primary keys that have no key on Redis.
func (v *verifier) checkRows(ctx context.Context, keys [][]any) error {
	var rows []Row
	for _, key := range keys {
		if slices.ContainsFunc(key, isUnreadable) {
			v.found.Orphans++ // no key can have this row
			v.note(Difference{Key: fmt.Sprint(key), Table: v.route.name, Redis: "no key", Database: "a row"})
			continue
		}
		rows = append(rows, Row{Key: key, mark: ledger.Mark{Key: v.route.mapper.KeyName(key)}})
	}
	for range 2 { // look twice: a key may be deleted after its row was read, and then its row goes too
		var err error
		if rows, err = v.withoutKey(ctx, rows); err != nil {
			return err
		}
		if rows, err = v.withRow(ctx, rows); err != nil {
			return err
		}
	}
	for i := range rows {
		name := rows[i].mark.Key
		v.found.Orphans++
		v.note(Difference{Key: name, Table: v.route.name, Redis: "no key", Database: "a row"})
		if r, _ := v.engine.routes.match(name); r == v.route { // otherwise its delete would delete another row
			v.gone = append(v.gone, name)
		}
	}
	return nil
}

// withoutKey returns the rows whose keys neither exist nor are marked.
func (v *verifier) withoutKey(ctx context.Context, rows []Row) ([]Row, error) {
	names := make([]string, len(rows))
	for i := range rows {
		names[i] = rows[i].mark.Key
	}
	states, err := v.engine.ledger.KeyStates(ctx, names)
	i := -1
	return slices.DeleteFunc(rows, func(Row) bool { i++; return err == nil && (states[i].Exists || states[i].Marked) }), err
}

// withRow returns the rows that the database has.
func (v *verifier) withRow(ctx context.Context, rows []Row) ([]Row, error) {
	var still []Row
	err := v.sink.eachRead(ctx, v.route, v.route.keysOnly, rows, func(row *Row, have [][]any) {
		if len(have) > 0 {
			still = append(still, *row)
		}
	})
	return still, err
}

// deleteOrphans marks rows without a key as deleted, if the options allow it, and if there are
// not too many.
func (v *verifier) deleteOrphans(ctx context.Context) error {
	if v.o.Deletes == 0 || len(v.gone) == 0 {
		return nil
	}
	if float64(len(v.gone)) > v.o.Deletes*float64(v.found.Rows) {
		v.found.TooMany = true
		return nil
	}
	for chunk := range slices.Chunk(v.gone, source.MaxKeys) {
		n, err := v.engine.ledger.MarkDeleted(ctx, v.route.name, chunk)
		v.found.Deleted += n
		if err != nil {
			return err
		}
	}
	return nil
}
