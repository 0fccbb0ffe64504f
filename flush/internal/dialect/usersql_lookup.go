package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// An UPDATE that runs before its row is inserted succeeds, and its values are lost. The number of affected rows doesn't
// reveal that: "AND best < :score" may rightly match nothing, MySQL counts only changed rows, and a loop or block
// reports no counts. The rows are therefore looked up first.

// A RowKey is the unique key by which the first of a mapping's statements names the row that it updates.
type RowKey struct {
	Name  string // identifies the table and the key's columns
	Parts []KeyPart

	lookup usersql.Lookup
	err    error // why the key is unknown
}

// A KeyPart is a parameter from which a column of a RowKey gets its value.
type KeyPart struct {
	Column string
	Param  int
}

// A timedRowKey is a cached RowKey, which is nil if no unique index fits.
type timedRowKey struct {
	key    *RowKey
	readAt time.Time
}

// RowKey returns the key of the statements' row, or nil if they have none. If the catalog has never been readable, it
// returns a key without parts, for which FindMissing returns ErrBusy.
func (s *Statements) RowKey(ctx context.Context, pool *sql.DB) *RowKey {
	cached := s.rowKey.Load()
	if cached != nil && time.Since(cached.readAt) <= maxPlanAge {
		return cached.key
	}

	var key *RowKey
	err := s.db.withoutWaiting(ctx, pool, func(q Queryer) (err error) {
		key, err = s.readRowKey(ctx, q)
		return err
	})
	switch {
	case s.db.ignoreIfPermanent(err) == nil:
		s.rowKey.Store(&timedRowKey{key: key, readAt: time.Now()})
		return key
	case cached != nil:
		return cached.key
	default:
		return &RowKey{err: fmt.Errorf("%w: read the unique indexes: %w", ErrBusy, err)}
	}
}

// CheckRowKey returns an error unless the statements have a RowKey.
func (s *Statements) CheckRowKey(ctx context.Context, pool *sql.DB) error {
	key := s.RowKey(ctx, pool)
	if key == nil {
		return fmt.Errorf("no_row: park %w, because the UPDATE doesn't name its row by a unique key: "+
			"compare each column of a unique index in its WHERE clause, or set no_row: drop", errUnusable)
	}
	return key.err
}

func (s *Statements) readRowKey(ctx context.Context, q Queryer) (*RowKey, error) {
	update := usersql.FindTableUse(s.parsed).Update
	if update == nil {
		return nil, nil
	}
	server := s.db.server
	catalogName := func(t usersql.Token) string {
		if foldsUnquoted := !server.isSameColumn("a", "A"); foldsUnquoted && t.Kind == usersql.Word {
			return strings.ToLower(t.Text)
		}
		return t.Name()
	}

	info := newTableInfo(server, &Table{Name: update.SpellTable(catalogName)})
	if err := server.readColumns(ctx, q, info); err != nil || !info.exists() || info.isView() {
		return nil, err
	}
	if err := server.readIndexes(ctx, q, info); err != nil {
		return nil, err
	}
	for _, e := range update.Equalities {
		info.table.Key = append(info.table.Key, Column{Name: catalogName(e.Column)})
	}

	key := &RowKey{Name: strings.ToLower(update.Table.Name), lookup: usersql.Lookup{Filter: update}}
	columns := info.primary // the columns of a longer index could fail to match a row that exists
	if len(columns) == 0 || !info.hasInKey(columns...) {
		columns = info.keyIndexColumns()
	}
	for _, column := range columns {
		i := slices.IndexFunc(info.table.Key, func(c Column) bool { return server.isSameColumn(c.Name, column) })
		key.Name += " " + column
		key.lookup.Key = append(key.lookup.Key, update.Equalities[i])
		for _, param := range update.Equalities[i].Params {
			key.Parts = append(key.Parts, KeyPart{Column: column, Param: param})
		}
	}
	if len(key.Parts) == 0 {
		return nil, nil
	}
	return key, nil
}

// FindMissing returns NoRow for each of the rows that Run would find no row for, and Written for the others. A key with
// a NULL names no row, so that row isn't missing.
func (s *Statements) FindMissing(ctx context.Context, tx *sql.Tx, key *RowKey, rows [][]any) ([]Outcome, error) {
	if key.err != nil {
		return nil, key.err
	}
	bound, err := s.bindUnlessCached(ctx, tx)
	if err != nil {
		return nil, err
	}

	search := &missingRowSearch{tx: tx, lookup: &key.lookup}
	texts := make([]string, len(rows))
	isListed := make(map[string]bool, len(rows))
	for n, row := range replaceTimes(s.params, rows, toLocal) {
		values := lists.Map(key.Parts, func(part KeyPart) any { return row[part.Param] })
		if slices.Contains(values, nil) || exceedsBigint(values) { // the latter would need other casts
			continue
		}
		texts[n] = keyText(values)
		if !isListed[texts[n]] {
			isListed[texts[n]] = true
			search.missing = append(search.missing, values)
		}
	}
	if err := bound.narrow(ctx, search); err != nil {
		return nil, err
	}

	isMissing := make(map[string]bool, len(search.missing))
	for _, values := range search.missing {
		isMissing[keyText(values)] = true
	}
	outcomes := slices.Repeat([]Outcome{Written}, len(rows))
	for n, text := range texts {
		if isMissing[text] {
			outcomes[n] = NoRow
		}
	}
	if !slices.Contains(outcomes, Written) {
		return outcomes, s.checkUpdatable(ctx, tx) // row-level security may be hiding the whole table
	}
	return outcomes, nil
}

// keyText returns a text that is never empty, and equal only for equal values.
func keyText(values []any) (text string) {
	for _, v := range values {
		part := value.PlainText(v)
		if part == "" {
			part = fmt.Sprint(v) // such as a time
		}
		text += part + "\x00"
	}
	return text
}

// A missingRowSearch narrows down which keys have no row.
type missingRowSearch struct {
	tx      *sql.Tx
	lookup  *usersql.Lookup
	missing [][]any // the keys whose rows haven't been found yet

	// A binding sets these, to send a query as it sends the UPDATE.
	render func(query *usersql.Statement) string
	encode func(v any) any
}

// These limit one query of a missingRowSearch. The counts are powers of two.
const (
	maxListedKeys   = 2048
	maxExistsKeys   = 128
	maxSearchedSize = 256 << 10
)

// removeFound removes the keys that have a row. It locks none.
func (s *missingRowSearch) removeFound(ctx context.Context) error {
	if s.lookup.IsPlain() {
		if err := s.removeListed(ctx); err != nil {
			return err
		}
	}
	return s.removeExisting(ctx, "")
}

// removeListed is a shortcut for the keys that are stored with exactly the same text.
func (s *missingRowSearch) removeListed(ctx context.Context) error {
	isStored := make(map[string]bool, len(s.missing))
	var stored string
	scan := scanEach(func() { isStored[stored] = true }, &stored)
	err := forEachGroup(s.missing, maxListedKeys, maxSearchedSize, func(keys [][]any) error {
		keys = padKeys(keys)
		return s.query(ctx, s.lookup.SelectKeys(len(keys)), keys, scan)
	})
	s.missing = slices.DeleteFunc(s.missing, func(key []any) bool { return isStored[value.PlainText(key[0])] })
	return err
}

// removeExisting has the database compare each key.
func (s *missingRowSearch) removeExisting(ctx context.Context, lockClause string) error {
	var missing [][]any
	err := forEachGroup(s.missing, maxExistsKeys, maxSearchedSize, func(keys [][]any) error {
		padded := padKeys(keys)
		exists := make([]bool, len(padded))
		err := s.query(ctx, s.lookup.SelectExists(len(padded), lockClause), padded, scanInto(pointersTo(exists)...))
		for i, key := range keys {
			if !exists[i] {
				missing = append(missing, key)
			}
		}
		return err
	})
	s.missing = missing
	return err
}

// padKeys repeats the last key up to a power of two, so that a pooler's cache gets only a few different statements.
func padKeys(keys [][]any) [][]any {
	size := 1 << bits.Len(uint(len(keys)-1))
	return slices.Concat(keys, slices.Repeat(keys[len(keys)-1:], size-len(keys)))
}

func (s *missingRowSearch) query(
	ctx context.Context, query *usersql.Statement, keys [][]any, scan func(*sql.Rows) error,
) error {
	args := slices.Concat(keys...)
	for i, v := range args {
		args[i] = s.encode(signedIfPossible(v))
	}

	prepared, err := s.tx.PrepareContext(ctx, s.render(query))
	if err != nil {
		return err
	}
	defer func() { _ = prepared.Close() }()
	rows, err := prepared.QueryContext(ctx, args...)
	if err != nil {
		return err
	}
	return scanRows(rows, scan)
}
