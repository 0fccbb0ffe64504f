package flush

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/core"
)

const (
	// maxLoadKeys and maxLoadBytes limit the rows that a load holds at a time, unless one key has more.
	maxLoadKeys  = 2000
	maxLoadBytes = 1 << 20

	// maxLoadDifferences is how many differences of a mapping a load returns.
	maxLoadDifferences = 20
)

// A tableLoader loads the keys of one mapping.
type tableLoader struct {
	*loader
	route    *route
	encoder  *rows.Encoder
	restorer *source.Restorer
	result   Loaded
}

// A loadKey is a key with the value that its rows stand for.
type loadKey struct {
	pending
	rows  [][]any // with the primary key
	value rows.Value
}

func (l *loader) loadTable(ctx context.Context, r *route) (Loaded, error) {
	encoder, err := r.newEncoder()
	if err != nil {
		return Loaded{Table: r.Table, Refusal: err.Error()}, nil
	}
	t := &tableLoader{loader: l, route: r, encoder: encoder, result: Loaded{Table: r.Table}, restorer: &source.Restorer{
		Eval: l.engine.eval, Kind: r.kind, Fields: r.sources, TTL: l.o.Expire,
		StagingKey: func(key string) string { return l.engine.keyInSlot(core.Slot(key), "lk-load:"+rand.Text()) },
		DeleteRecords: func(key string) []string {
			if l.engine.layout.isRemote(key) {
				return nil
			}
			return []string{l.engine.keys.Versions, l.engine.keys.Deleted}
		},
	}}
	err = l.sink.eachPage(ctx, r, func(page [][]any) error {
		err := t.loadKeys(ctx, t.encodePage(page))
		if l.o.Progress != nil {
			l.o.Progress(Progress{Table: r.Table, Done: t.result.Rows, Share: -1})
		}
		return err
	})
	return t.result, err
}

func (r *route) newEncoder() (*rows.Encoder, error) {
	columns := r.columns
	if r.element != nil {
		columns = slices.Concat([]column{*r.element}, columns)
	}
	encoded := make([]rows.Column, len(columns))
	for i, c := range columns {
		encoded[i] = rows.Column{Field: c.source, Type: c.kind, HasDefault: c.Default != nil}
		if len(c.Nulls) > 0 {
			encoded[i].Null = &c.Nulls[0]
		} else if c.Empty == EmptyNull {
			encoded[i].Null = new(string)
		}
	}
	return rows.NewEncoder(string(r.source()), encoded)
}

// eachPage calls f with all rows of a mapping's table, some keys at a time. The rows are sorted by primary key.
func (s *SQL) eachPage(ctx context.Context, r *route, f func(page [][]any) error) error {
	var after []any
	for limit := 16; ; {
		keys, err := s.tables.Keys(ctx, s.db, r.table, after, limit)
		if err != nil || len(keys) == 0 {
			return err
		}
		page, err := s.tables.Read(ctx, s.db, r.table, keys, maxLoadBytes)
		if errors.Is(err, dialect.ErrTooLarge) {
			limit = max(1, len(keys)/4)
			continue
		}
		if err != nil {
			return err
		}
		if err := f(page); err != nil {
			return err
		}
		after, limit = keys[len(keys)-1], min(maxLoadKeys, limit+1+limit/16) // a page that is too large costs a connection
	}
}

// encodePage returns the keys for a page of rows. It counts those that it leaves out.
func (t *tableLoader) encodePage(page [][]any) []*loadKey {
	r := t.route
	t.result.Rows += len(page)
	var keys []*loadKey
	for len(page) > 0 {
		id, n := page[0][:len(r.key)], 1
		for n < len(page) && compareKeys(id, page[n]) == 0 {
			n++
		}
		key := &loadKey{pending: pending{mark: mark{key: r.nameOf(id)}, key: id}, rows: page[:n]}
		page = page[n:]
		if slices.ContainsFunc(id, isUnreadable) { // the database may take it for the same as a readable one
			t.result.Unloadable++
			t.note(Difference{Key: r.Keys, Table: r.Table, Redis: "not loaded",
				Database: fmt.Sprintf("the primary key %v does not have the types of the mapping, or their spelling: map it as text", id)})
		} else if !t.leadsToRows(key) {
			t.result.Skipped++
		} else if err := t.encode(key); err != nil {
			t.result.Unloadable++
			t.note(Difference{Key: key.mark.key, Table: r.Table, Column: err.column, Redis: "not loaded", Database: err.reason})
		} else {
			keys = append(keys, key)
		}
	}
	return keys
}

// leadsToRows reports whether a worker would write a key of this name to the key's rows.
func (t *tableLoader) leadsToRows(key *loadKey) bool {
	r, parts := t.engine.route(key.mark.key)
	if r != t.route {
		return false
	}
	id, bad := r.keyOf(key.mark, parts)
	return bad == nil && compareKeys(id, key.key) == 0
}

// encode sets the value of a key, and checks that flushing it would change no row.
func (t *tableLoader) encode(key *loadKey) *badValue {
	r := t.route
	cells := make([][]any, len(key.rows))
	for i, row := range key.rows {
		cells[i] = row[len(r.key):]
		if column := slices.IndexFunc(cells[i], isUnreadable); column >= 0 {
			return &badValue{r.columnName(column), fmt.Sprintf("the type in the mapping has no value %s: correct the row, or give the mapping the type of the column",
				cells[i][column].(dialect.Unreadable).Text)}
		}
	}
	var err error
	if key.value, err = t.encoder.Encode(cells); err != nil {
		return &badValue{"", err.Error()}
	}
	if key.value.Reply == nil {
		return nil
	}
	row, bad := r.row(key.pending, key.value.Reply)
	if bad != nil {
		return bad
	}
	if changes := r.compareRow(&row, key.rows); len(changes) > 0 {
		return &badValue{changes[0].Column, fmt.Sprintf("a flush of the loaded key would change %s to %s", changes[0].Database, changes[0].Redis)}
	}
	return nil
}

func (t *tableLoader) note(d Difference) {
	if len(t.result.Differences) < maxLoadDifferences {
		t.result.Differences = append(t.result.Differences, d)
	}
}

// loadKeys creates the keys that are missing, and decides about the others.
func (t *tableLoader) loadKeys(ctx context.Context, keys []*loadKey) error {
	if !t.o.DryRun {
		if err := t.lease.Renew(ctx); err != nil {
			return err
		}
	}
	if len(keys) == 0 {
		return nil
	}
	deleted, err := t.engine.ledger.RecordedDeletes(ctx, namesOfKeys(keys))
	if err != nil {
		return err
	}
	var create, compare []*loadKey
	for i, key := range keys {
		if deleted[i] {
			key.version = opDelete
		}
		if deleted[i] || key.value.Args == nil || t.o.DryRun {
			compare = append(compare, key)
		} else {
			create = append(create, key)
		}
	}
	existing, err := t.restore(ctx, create, false)
	if err != nil {
		return err
	}
	t.result.Created += len(create) - len(existing)
	differences, err := t.compare(ctx, append(compare, existing...))
	if err != nil {
		return err
	}
	return t.resolve(ctx, keys, differences)
}

func namesOfKeys(keys []*loadKey) []string {
	names := make([]string, len(keys))
	for i, key := range keys {
		names[i] = key.mark.key
	}
	return names
}

// restore writes keys to Redis, and returns those that it has left alone because they exist. It stores the
// digests too, so that the next scan does not write all rows again.
func (t *tableLoader) restore(ctx context.Context, keys []*loadKey, replace bool) (existing []*loadKey, err error) {
	values := make([]source.Key, len(keys))
	for i, key := range keys {
		values[i] = source.Key{Name: key.mark.key, Args: key.value.Args}
	}
	written, err := askBySlot(t.engine.layout, values, func(key source.Key) string { return key.Name }, func(keys []source.Key) ([]bool, error) {
		return t.restorer.Restore(ctx, keys, replace)
	})
	if err != nil {
		return nil, err
	}
	var digests []ledger.Digest
	for i, key := range keys {
		if !written[i] {
			existing = append(existing, key)
		} else if t.route.Scan > 0 && key.value.Reply != nil {
			digests = append(digests, ledger.Digest{Key: key.mark.key, Sum: t.route.digest(key.value.Reply)})
		}
	}
	return existing, t.engine.ledger.RecordWritten(ctx, 0, t.route.Table, digests)
}

// compare reads keys, and returns one difference for each key whose flush would change its rows. It counts the others.
func (t *tableLoader) compare(ctx context.Context, keys []*loadKey) (map[string]Difference, error) {
	r := t.route
	differences := make(map[string]Difference)
	for len(keys) > 0 {
		values, err := t.engine.values(ctx, r, namesOfKeys(keys), maxLoadBytes)
		if err != nil {
			return nil, err
		}
		b := &batch{}
		var have [][][]any // the rows of the database for each of b.rows
		for i, value := range values {
			switch key := keys[i]; {
			case value != nil:
				if r.take(key.pending, value, b); len(b.rows) > len(have) {
					have = append(have, key.rows)
				}
			case key.value.Args == nil && !key.isDelete():
				t.result.Skipped++
			case t.o.DryRun && !key.isDelete():
				t.result.Created++
			default:
				differences[key.mark.key] = Difference{Key: key.mark.key, Table: r.Table, Redis: "deleted", Database: "a row"}
			}
		}
		keys = keys[len(values):]
		for _, p := range b.parks {
			differences[p.mark.key] = p.difference()
		}
		if err := t.sink.respell(ctx, r, r.table, b.rows, have); err != nil {
			return nil, err
		}
		for i := range b.rows {
			if list := r.compareRow(&b.rows[i], have[i]); len(list) > 0 {
				differences[list[0].Key] = list[0]
			} else {
				t.result.Same++
			}
		}
	}
	return differences, nil
}

// resolve lets the preferred side count for the keys that differ.
func (t *tableLoader) resolve(ctx context.Context, keys []*loadKey, differences map[string]Difference) error {
	var replace []*loadKey
	var marks []string
	var valueless []ledger.Digest // a scan must not take these keys for deleted ones
	for _, key := range keys {
		name := key.mark.key
		d, differs := differences[name]
		if !differs {
			if key.value.Args == nil && t.holds && t.route.ScanDeletes > 0 {
				valueless = append(valueless, ledger.Digest{Key: name, Sum: ledger.SumForget})
			}
			continue
		}
		switch t.preferenceFor(name) {
		case PreferDatabase:
			t.result.Replaced++
			replace = append(replace, key)
		case PreferRedis:
			t.result.Kept++
			marks = append(marks, name)
		default:
			t.result.Differ++
			t.note(d)
		}
	}
	if t.o.DryRun {
		return nil
	}
	if _, err := t.engine.ledger.RecordScanned(ctx, t.route.Table, valueless); err != nil {
		return err
	}
	// The marks go first, so that a change that follows the replacement keeps its mark.
	if err := t.engine.ledger.ForgetChanges(ctx, t.route.Table, namesOfKeys(replace)); err != nil {
		return err
	}
	if _, err := t.restore(ctx, replace, true); err != nil {
		return err
	}
	_, err := t.engine.touchAll(ctx, t.route.Table, marks, opUpdate)
	return err
}
