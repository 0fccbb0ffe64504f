package dialect

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

// Lockkeeper has three tables of its own. lockkeeper_fence holds the fencing claims of package sqlfence. Take mappings
// also need lockkeeper_taken for their checkpoints (checkpoint.go), and lockkeeper_parked as their dead-letter queue
// (parked.go).

// maxIDsPerStatement limits the IDs of parked entries in one statement. It is also the number of checkpoints that fit
// into one statement on any database.
const maxIDsPerStatement = 100

// CreateTaken returns the statements that create lockkeeper_taken and lockkeeper_parked if they do not exist.
// Names and values are stored as bytes, so no encoding rejects them and no collation confuses them.
func (db *DB) CreateTaken() []string {
	return []string{db.createTakenSQL(), db.createParkedSQL()}
}

func (db *DB) createTakenSQL() string {
	f := db.server.facts()
	columns := []string{"job " + f.jobType, "slot INTEGER", "position " + f.positionType}
	return db.createOwnTableSQL("lockkeeper_taken", "job, slot", columns)
}

// createParkedSQL defines the dead-letter queue. A large entry spans several rows, which are numbered by part, and size
// is its total length. waits says whether the entry will be retried automatically.
func (db *DB) createParkedSQL() string {
	f := db.server.facts()
	columns := []string{"job " + f.jobType, "id BIGINT", "part INTEGER", "size BIGINT", "waits SMALLINT"}
	for name := range strings.SplitSeq(parkedTextColumns, ", ") {
		columns = append(columns, name+" "+f.bytesType)
	}
	columns = append(columns, "parked_at "+f.timeType)
	return db.createOwnTableSQL("lockkeeper_parked", "job, id, part", columns)
}

// createOwnTableSQL returns a CREATE TABLE statement in which every column is NOT NULL.
func (db *DB) createOwnTableSQL(table, primaryKey string, columns []string) string {
	var text strings.Builder
	text.WriteString("CREATE TABLE IF NOT EXISTS " + table + " (\n")
	for _, column := range columns {
		text.WriteString("  " + column + " NOT NULL,\n")
	}
	text.WriteString("  PRIMARY KEY (" + primaryKey + ")\n")
	return text.String() + ")" + db.server.facts().tableOptions + ";\n"
}

// An ownTable describes how a worker uses one of Lockkeeper's own tables.
type ownTable struct {
	name         string
	columns      string
	privilege    string // needed in addition to SELECT and INSERT
	privilegeSQL string // a statement that needs this privilege
	createSQL    string // "" for lockkeeper_fence, which package sqlfence creates
}

var fenceTable = ownTable{
	name:         "lockkeeper_fence",
	columns:      "resource, fence, owner, epoch, claimed_at",
	privilege:    "UPDATE",
	privilegeSQL: "UPDATE lockkeeper_fence SET epoch = epoch",
}

// ownTables returns the tables that a job needs. takes says whether it has take mappings.
func (db *DB) ownTables(takes bool) []ownTable {
	if takes {
		return append([]ownTable{fenceTable}, db.takeTables()...)
	}
	return []ownTable{fenceTable}
}

// takeTables returns the tables that only take mappings need.
func (db *DB) takeTables() []ownTable {
	return []ownTable{{
		name:         "lockkeeper_taken",
		columns:      "job, slot, position",
		privilege:    "UPDATE",
		privilegeSQL: "UPDATE lockkeeper_taken SET position = position",
		createSQL:    db.createTakenSQL(),
	}, {
		name:         "lockkeeper_parked",
		columns:      parkedColumns,
		privilege:    "DELETE",
		privilegeSQL: "DELETE FROM lockkeeper_parked",
		createSQL:    db.createParkedSQL(),
	}}
}

// probe uses EXPLAIN, which checks a statement's columns and privileges without running it.
func (t ownTable) probe(ctx context.Context, q Queryer) error {
	selectAndInsert := "INSERT INTO " + t.name + " (" + t.columns + ") SELECT " + t.columns + " FROM " + t.name
	for _, text := range []string{selectAndInsert, t.privilegeSQL} {
		if err := query(ctx, q, ignoreRow, "EXPLAIN "+text+" WHERE 1 = 0"); err != nil {
			return err
		}
	}
	return nil
}

// ProbeTaken checks that the database user can use lockkeeper_taken and lockkeeper_parked. It writes nothing, and
// does not wait for a worker's transaction. code extracts the database's error code from a driver error.
func (db *DB) ProbeTaken(ctx context.Context, q Queryer, code func(error) string) error {
	for _, t := range db.takeTables() {
		if err := t.probe(ctx, q); err != nil {
			return fmt.Errorf("check the table %s: %w", t.name, db.addTakeTableHint(ctx, q, t, err, code))
		}
		if err := db.server.checkTransactional(ctx, q, usersql.TableName{Name: t.name}); err != nil {
			return err
		}
	}
	return nil
}

// addTakeTableHint adds the likely fix to the error of a failed probe.
func (db *DB) addTakeTableHint(ctx context.Context, q Queryer, t ownTable, err error, code func(error) string) error {
	if cause := db.Cause(ctx, q, err, code(err)); cause != "" {
		return fmt.Errorf("%s: %w", cause, err)
	}
	if db.Classify(err, code) == Transient { // the error says nothing about the table
		return err
	}

	err = fmt.Errorf("%w; take mappings require this table, with the privileges SELECT, INSERT and %s", err, t.privilege)
	if db.LacksPrivilege(code(err)) { // FindMissingGrants has the fix
		return err
	}
	return fmt.Errorf("%w; create it with\n%s", err, t.createSQL)
}

// FindMissingTables returns those of Lockkeeper's own tables that the database does not have.
func (db *DB) FindMissingTables(ctx context.Context, q Queryer, tables []string) (missing []string, err error) {
	// One query is enough in the usual case, where all tables exist.
	selectAll := "SELECT 1 FROM " + commaList(tables) + " WHERE 1 = 0"
	if err := query(ctx, q, ignoreRow, selectAll); err == nil {
		return nil, nil
	}
	for _, name := range tables {
		info := newTableInfo(db.server, &Table{Name: name})
		if err := db.server.readColumns(ctx, q, info); err != nil {
			return nil, err
		}
		if !info.exists() {
			missing = append(missing, name)
		}
	}
	return missing, nil
}

// ownKeys has the primary key of each of Lockkeeper's own tables.
var ownKeys = map[string][]string{
	"lockkeeper_fence":  {"resource"},
	"lockkeeper_taken":  {"job", "slot"},
	"lockkeeper_parked": {"job", "id", "part"},
}

// CheckOwnKeys returns an error for each of Lockkeeper's own tables that exists without its primary key.
func (db *DB) CheckOwnKeys(ctx context.Context, q Queryer) error {
	var errs []error
	for _, table := range slices.Sorted(maps.Keys(ownKeys)) {
		primaryKey := ownKeys[table]
		if db.lacksUniqueKey(ctx, q, table, primaryKey) {
			errs = append(errs, db.missingOwnKeyError(table, primaryKey))
		}
	}
	return errors.Join(errs...)
}

func (db *DB) missingOwnKeyError(table string, primaryKey []string) error {
	columns := commaList(primaryKey)
	addKeySQL := fmt.Sprintf(db.server.facts().addKeyFormat, table, columns)
	return fmt.Errorf("table %s has no primary key: if a restore is running, wait for it to finish; "+
		"otherwise keep only one row for each (%s), and run %s", table, columns, addKeySQL)
}

// lacksUniqueKey reports whether a table exists without a unique index on key. It returns false if the catalog can't
// be read.
func (db *DB) lacksUniqueKey(ctx context.Context, q Queryer, table string, key []string) bool {
	columns := lists.Map(key, func(name string) Column { return Column{Name: name} })
	info := newTableInfo(db.server, &Table{Name: table, Key: columns})
	err := db.server.readColumns(ctx, q, info)
	if err != nil || !info.exists() || info.isView() {
		return false
	}
	if err := db.server.readIndexes(ctx, q, info); err != nil {
		return false
	}
	return len(info.keyIndexColumns()) < len(key)
}

// execExpectingRows runs a statement, and returns ErrMoved unless it affected exactly the given number of rows.
//
// ErrMoved means that the checkpoints or parked entries weren't in the state that the caller expected.
func execExpectingRows(ctx context.Context, s server, q Queryer, rows int, text string, args []any) error {
	result, err := q.ExecContext(ctx, s.rewritePlaceholders(text), args...)
	if err != nil {
		return err
	}
	changed, err := result.RowsAffected()
	if err != nil {
		return err
	}
	if changed != int64(rows) {
		return ErrMoved
	}
	return nil
}

// In a mapping, data.sku can be a field with that name, or the path to sku within a field data that holds JSON.
// Only the data in Redis shows which, so a load into an empty Redis couldn't tell. A flush that has read nested
// JSON therefore leaves a marker row in lockkeeper_fence.

// openedFieldsResource returns the primary key of a table's marker row.
func openedFieldsResource(t *Table) string { return "flush-json-fields:" + t.Name }

// RecordOpenedFields records that a table's values came from JSON nested in a field.
func (db *DB) RecordOpenedFields(ctx context.Context, q Queryer, t *Table) error {
	return db.createResource(ctx, q, openedFieldsResource(t))
}

// HasOpenedFields reports whether RecordOpenedFields was called for a table.
func (db *DB) HasOpenedFields(ctx context.Context, q Queryer, t *Table) (bool, error) {
	text := db.server.rewritePlaceholders("SELECT resource FROM lockkeeper_fence WHERE resource = ?")
	found, err := queryColumn[string](ctx, q, text, openedFieldsResource(t))
	if err != nil {
		return false, err
	}
	return len(found) > 0, nil
}
