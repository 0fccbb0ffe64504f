package dialect

import (
	"slices"
	"strings"
	"sync"
	"time"
)

// A plan is a table, with everything that is computed only once for it.
type plan struct {
	table   *Table
	name    string   // quoted, like all names here
	columns []Column // Key and Columns
	names   []string // of columns
	width   int      // of a row: columns and the version

	learned  time.Time // when the database was asked about the table
	session  mysqlSession
	fits     []fit // of columns
	identity bool  // PostgreSQL numbers one of the columns, see foundColumn

	mayKeepRows bool  // a trigger can keep old values in a row that the database counts as written
	restored    []int // the columns that a trigger sets from their old values

	// Plans for other columns of the same table. All begin with the key. The last two are nil unless
	// an unmapped column takes ids.
	onlyKeys, withVersion, onlyIDs, withIDs *plan

	mu    sync.Mutex
	texts map[textKey]string
}

// A textKey identifies an SQL text of a plan.
type textKey struct {
	what  string
	width int // how many key columns
	rows  int
	flag  bool
}

// mostTexts and mostPlans limit the texts and plans that are kept. Callers have a handful of
// tables; the limits are for callers that make a Table for every call.
const mostTexts, mostPlans = 256, 1024

// plan returns the table's plan, or why it can't be a table of this database.
func (db *DB) plan(t *Table) (*plan, error) {
	db.mu.Lock()
	defer db.mu.Unlock()
	if p := db.plans[t]; p != nil {
		return p, nil
	}
	if err := db.Check(t); err != nil {
		return nil, err
	}
	if len(db.plans) >= mostPlans {
		clear(db.plans)
	}
	p := newPlan(t, db.server, t.Columns)
	db.plans[t] = p
	return p, nil
}

// newPlan returns a plan for the key of the table and these columns.
func newPlan(t *Table, s server, columns []Column) *plan {
	p := &plan{
		table:   t,
		name:    s.quote(t.Name),
		columns: slices.Concat(t.Key, columns),
		texts:   make(map[textKey]string),
	}
	if schema, name, found := strings.Cut(t.Name, "."); found {
		p.name = s.quote(schema) + "." + s.quote(name)
	}
	for _, c := range p.columns {
		p.names = append(p.names, s.quote(c.Name))
	}
	p.width = len(p.columns) + 1
	p.fits = make([]fit, len(p.columns))
	return p
}

// place returns the schema, or nil for the session's, and the name of the table, for MySQL's catalog.
func (p *plan) place() []any {
	if schema, name, found := strings.Cut(p.table.Name, "."); found {
		return []any{schema, name}
	}
	return []any{nil, p.table.Name}
}

// text returns the text for a key. It writes each text only once.
func (p *plan) text(k textKey, write func() string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if text, ok := p.texts[k]; ok {
		return text
	}
	if len(p.texts) >= mostTexts {
		clear(p.texts)
	}
	text := write()
	p.texts[k] = text
	return text
}

// key returns the names of the first key columns.
func (p *plan) key(width int) []string { return p.names[:width] }

// assignments returns what an upsert sets: "name = " and the result of set, for each mapped column.
func (p *plan) assignments(version string, set func(name string) string) string {
	var b strings.Builder
	for _, name := range p.names[len(p.table.Key):][:len(p.table.Columns)] {
		b.WriteString(name + " = " + set(name) + ", ")
	}
	b.WriteString(version + " = " + set(version))
	return b.String()
}

// matchParents returns the condition for so many parents. It writes the alternatives out, because MariaDB
// and SQLite do not use the index for rows in parentheses, as in (a, b) IN (...).
func (p *plan) matchParents(width, parents int) string {
	if width == 1 {
		return p.names[0] + " IN (" + repeated("?", parents) + ")"
	}
	one := "(" + strings.Join(p.key(width), " = ? AND ") + " = ?)"
	return "(" + strings.Repeat(one+" OR ", parents-1) + one + ")"
}

// exceptVersion returns the condition that leaves out the rows of a version, or "" if except is false.
func (p *plan) exceptVersion(s server, except bool, parameter string) string {
	if !except {
		return ""
	}
	return " AND " + p.name + "." + s.quote(VersionColumn) + " <> " + parameter
}

// appendVersion appends the argument of exceptVersion, unless the version is 0.
func appendVersion(args []any, version int64) []any {
	if version == 0 {
		return args
	}
	return append(args, version)
}

// list joins names.
func list(names []string) string { return strings.Join(names, ", ") }

// repeated returns "item, item, ..., item".
func repeated(item string, n int) string {
	return strings.Repeat(item+", ", n-1) + item
}
