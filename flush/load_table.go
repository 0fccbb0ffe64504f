package flush

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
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
	routedKey
	rows      [][]any // with the primary key
	value     rows.Value
	isDeleted bool // its deletion is recorded, and not flushed
}

func (l *loader) loadTable(ctx context.Context, r *route) (Loaded, error) {
	t := &tableLoader{loader: l, route: r, result: Loaded{Table: r.name}, restorer: &source.Restorer{
		Redis: l.engine.redis, Mapper: r.mapper, TTL: l.o.Expire, DeleteRecords: []string{l.engine.keys.Versions, l.engine.keys.Deleted},
	}}
	if err := t.findRefusal(ctx); err != nil || t.result.Refusal != "" {
		return t.result, err
	}
	err := l.sink.eachPage(ctx, r, maxLoadKeys, maxLoadBytes, func(page [][]any) error {
		err := l.renewLease(ctx)
		if err == nil && r.items != nil {
			err = t.loadItems(ctx, page)
		} else if err == nil {
			err = t.loadKeys(ctx, t.encodePage(page))
		}
		if l.o.Progress != nil {
			l.o.Progress(Progress{Table: r.name, Done: t.result.Rows, Share: -1})
		}
		return err
	})
	return t.result, err
}

// findRefusal sets the refusal of a mapping whose keys do not follow from its rows.
func (t *tableLoader) findRefusal(ctx context.Context) error {
	r := t.route
	if t.result.Refusal = t.engine.routes.whyNotSoleWriter(r, func(*route) bool { return false }); t.result.Refusal != "" {
		return nil
	}
	var refusal error
	if r.items == nil {
		t.encoder, refusal = rows.NewEncoder(r.mapper)
	} else if refusal = r.items.CheckEncoding(); refusal == nil {
		return t.checkNames(ctx)
	}
	if refusal != nil {
		t.result.Refusal = refusal.Error()
	}
	return nil
}

func (l *loader) renewLease(ctx context.Context) error {
	if l.o.DryRun {
		return nil
	}
	return l.lease.Renew(ctx)
}

// encodePage returns the keys for a page of rows. It counts those that it leaves out.
func (t *tableLoader) encodePage(page [][]any) []*loadKey {
	r := t.route
	t.result.Rows += len(page)
	var keys []*loadKey
	for len(page) > 0 {
		id, n := page[0][:len(r.Key)], 1
		for n < len(page) && rows.CompareKeys(id, page[n]) == 0 {
			n++
		}
		key := &loadKey{routedKey: routedKey{ledger.Mark{Key: r.mapper.KeyName(id)}, id}, rows: page[:n]}
		page = page[n:]
		if slices.ContainsFunc(id, isUnreadable) { // the database may take it for the same as a readable one
			t.result.Unloadable++
			t.note(Difference{Key: r.Keys, Table: r.name, Redis: "not loaded",
				Database: fmt.Sprintf("the primary key %v does not have the types of the mapping, or their spelling: map it as text", id)})
		} else if !t.leadsToRows(key) {
			t.result.Skipped++
		} else if err := t.encode(key); err != nil {
			t.result.Unloadable++
			t.note(Difference{Key: key.Key, Table: r.name, Column: err.Column, Redis: "not loaded", Database: err.Reason})
		} else {
			keys = append(keys, key)
		}
	}
	return keys
}

// leadsToRows reports whether a worker would write a key of this name to the key's rows.
func (t *tableLoader) leadsToRows(key *loadKey) bool {
	r, parts := t.engine.routes.match(key.Key)
	if r != t.route {
		return false
	}
	id, bad := r.mapper.PrimaryKey(parts)
	return bad == nil && rows.CompareKeys(id, key.primaryKey) == 0
}

// encode sets the value of a key, and checks that flushing it would change no row.
func (t *tableLoader) encode(key *loadKey) (bad *rows.BadValue) {
	for _, row := range key.rows {
		for i, cell := range row[len(key.primaryKey):] {
			if unreadable, is := cell.(dialect.Unreadable); is {
				return &rows.BadValue{Column: t.route.mapper.ColumnAt(i).Name,
					Reason: "the type in the mapping has no value " + unreadable.Text + ": correct the row, or give the mapping the type of the column"}
			}
		}
	}
	key.value, bad = t.encoder.Encode(key.rows)
	return bad
}

func (t *tableLoader) note(d Difference) {
	if len(t.result.Differences) < maxLoadDifferences {
		t.result.Differences = append(t.result.Differences, d)
	}
}

// loadKeys creates the keys that are missing, and decides about the others.
func (t *tableLoader) loadKeys(ctx context.Context, keys []*loadKey) error {
	if len(keys) == 0 {
		return nil
	}
	deleted, err := t.engine.ledger.RecordedDeletes(ctx, namesOfKeys(keys))
	if err != nil {
		return err
	}
	var create, compare []*loadKey
	for i, key := range keys {
		key.isDeleted = deleted[i]
		if deleted[i] || !key.value.Exists() || t.o.DryRun {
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
		names[i] = key.Key
	}
	return names
}

// restore writes keys to Redis, and returns those that it has left alone because they exist. It stores the
// digests too, so that the next scan does not write all rows again.
func (t *tableLoader) restore(ctx context.Context, keys []*loadKey, replace bool) (existing []*loadKey, err error) {
	values := make([]source.Key, len(keys))
	for i, key := range keys {
		values[i] = t.restorer.NewKey(key.Key, &key.value)
	}
	written, err := t.restorer.Restore(ctx, values, replace)
	if err != nil {
		return nil, err
	}
	var digests []ledger.Digest
	for i, key := range keys {
		if !written[i] {
			existing = append(existing, key)
		} else if (t.route.Scan > 0 || t.route.Follow) && key.value.Exists() {
			digests = append(digests, ledger.Digest{Key: key.Key, Sum: t.route.mapper.Digest(&key.value)})
		}
	}
	return existing, t.engine.ledger.RecordWritten(ctx, 0, t.route.name, digests)
}

// compare reads keys, and returns one difference for each key that lacks the values of its rows. It counts the others.
func (t *tableLoader) compare(ctx context.Context, keys []*loadKey) (map[string]Difference, error) {
	r := t.route
	differences := make(map[string]Difference)
	for len(keys) > 0 {
		values, err := t.engine.readers[r.rank].ReadValues(ctx, namesOfKeys(keys), maxLoadBytes)
		if err != nil {
			return nil, err
		}
		b := &batch{}
		var have [][][]any // the rows of the database for each of b.rows
		for i := range values {
			switch key := keys[i]; {
			case values[i].Exists():
				if b.addValue(r, key.routedKey, &values[i]); len(b.rows) > len(have) {
					have = append(have, key.rows)
				}
			case !key.value.Exists() && !key.isDeleted:
				t.result.Skipped++
			case t.o.DryRun && !key.isDeleted:
				t.result.Created++
			default:
				differences[key.Key] = Difference{Key: key.Key, Table: r.name, Redis: "deleted", Database: "a row"}
			}
		}
		keys = keys[len(values):]
		for _, p := range b.parks {
			differences[p.mark.Key] = p.difference()
		}
		if err := t.sink.respell(ctx, r, r.table, b.rows, have); err != nil {
			return nil, err
		}
		for i := range b.rows {
			// A counter below its row differs, even if merge: max keeps the row.
			if list := b.rows[i].describe(r.mapper.Compare(b.rows[i].cells(), have[i])); len(list) > 0 {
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
		name := key.Key
		d, differs := differences[name]
		if !differs {
			if !key.value.Exists() && t.holds && t.route.scanDeletes() > 0 {
				valueless = append(valueless, ledger.Digest{Key: name, Sum: ledger.SumForget})
			}
			continue
		}
		switch t.decide(d) {
		case PreferDatabase:
			replace = append(replace, key)
		case PreferRedis:
			marks = append(marks, name)
		}
	}
	if t.o.DryRun {
		return nil
	}
	if _, err := t.engine.ledger.RecordScanned(ctx, t.route.name, valueless); err != nil {
		return err
	}
	// The marks go first, so that a change that follows the replacement keeps its mark.
	if err := t.engine.ledger.ForgetChanges(ctx, t.route.name, namesOfKeys(replace)); err != nil {
		return err
	}
	if _, err := t.restore(ctx, replace, true); err != nil {
		return err
	}
	_, err := t.engine.ledger.MarkChanged(ctx, marks)
	return err
}

// decide counts a key or entry that differs, and returns the side that counts for it.
func (t *tableLoader) decide(d Difference) Prefer {
	side := t.preferenceFor(d.Key)
	switch side {
	case PreferDatabase:
		t.result.Replaced++
	case PreferRedis:
		t.result.Kept++
	default:
		t.result.Differ++
		t.note(d)
	}
	return side
}
