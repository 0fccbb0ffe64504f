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

// maxListed limits the ids in one statement. Any database also takes so many slots.
const maxListed = 100

// CreateTaken returns the statements that create lockkeeper_taken and lockkeeper_parked if they do not exist.
// Names and values are stored as bytes, so no encoding refuses them and no collation confuses them.
func (db *DB) CreateTaken() []string {
	f := db.server.facts()
	create := func(table, key string, columns ...string) string {
		return "CREATE TABLE IF NOT EXISTS " + table + " (\n  " + strings.Join(columns, " NOT NULL,\n  ") +
			" NOT NULL,\n  PRIMARY KEY (" + key + ")\n)" + f.tableOptions + ";\n"
	}
	parked := []string{"job " + f.jobType, "id BIGINT", "part INTEGER", "size BIGINT", "waits SMALLINT"}
	for name := range strings.SplitSeq(parkedTexts, ", ") {
		parked = append(parked, name+" "+f.bytesType)
	}
	return []string{
		create("lockkeeper_taken", "job, slot", "job "+f.jobType, "slot INTEGER", "position "+f.positionType),
		create("lockkeeper_parked", "job, id, part", append(parked, "parked_at "+f.timeType)...),
	}
}

// ProbeTaken returns why this user can't keep positions and parked entries, and a hint. It writes
// nothing, and does not wait for a worker's transaction.
func (db *DB) ProbeTaken(ctx context.Context, q Queryer, code func(error) string) error {
	for i, t := range []struct{ name, columns, right, change string }{
		{"lockkeeper_taken", "job, slot, position", "UPDATE", "UPDATE lockkeeper_taken SET position = position"},
		{"lockkeeper_parked", parkedColumns, "DELETE", "DELETE FROM lockkeeper_parked"},
	} {
		for _, text := range []string{"INSERT INTO " + t.name + " (" + t.columns + ") SELECT " + t.columns + " FROM " + t.name, t.change} {
			if err := query(ctx, q, ignoreRow, "EXPLAIN "+text+" WHERE 1 = 0"); err != nil {
				if cause := db.Cause(ctx, q, err, code(err)); cause != "" {
					return fmt.Errorf("check the table %s: %s: %w", t.name, cause, err)
				}
				if db.Classify(err, code) == Transient { // that says nothing about the table
					return fmt.Errorf("check the table %s: %w", t.name, err)
				}
				hint := "it can be made with\n" + db.CreateTaken()[i]
				if db.LacksRight(code(err)) {
					hint = fmt.Sprintf("after the migration, grant them: GRANT SELECT, INSERT, %s ON %s TO <user>", t.right, t.name)
				}
				return fmt.Errorf("check the table %s: %w; mappings with take need it, with the rights SELECT, INSERT and %s; %s", t.name, err, t.right, hint)
			}
		}
		if err := db.server.checkTransactional(ctx, q, usersql.TableName{Name: t.name}); err != nil {
			return err
		}
	}
	return nil
}

// FindMissingTables returns those of Lockkeeper's own tables that the database does not have.
func (db *DB) FindMissingTables(ctx context.Context, q Queryer, tables []string) (missing []string, err error) {
	if query(ctx, q, ignoreRow, "SELECT 1 FROM "+strings.Join(tables, ", ")+" WHERE 1 = 0") == nil {
		return nil, nil
	}
	for _, name := range tables {
		info := newTableInfo(db.server, &Table{Name: name})
		if err := db.server.readColumns(ctx, q, info); err != nil {
			return nil, err
		}
		if len(info.found) == 0 {
			missing = append(missing, name)
		}
	}
	return missing, nil
}

// ownKeys has the primary key of each of Lockkeeper's own tables.
var ownKeys = map[string][]string{"lockkeeper_fence": {"resource"}, "lockkeeper_taken": {"job", "slot"}, "lockkeeper_parked": {"job", "id", "part"}}

// CheckOwnKeys returns an error for each of Lockkeeper's own tables that exists without its key. It says nothing of a table
// whose catalog it can't read.
func (db *DB) CheckOwnKeys(ctx context.Context, q Queryer) error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(ownKeys)) {
		key := ownKeys[name]
		info := newTableInfo(db.server, &Table{Name: name, Key: lists.Map(key, func(name string) Column { return Column{Name: name} })})
		if db.server.readColumns(ctx, q, info) != nil || len(info.found) == 0 || info.found[0].isView || info.readIndexes(ctx, q) != nil {
			continue
		}
		if len(info.keyIndex()) < len(key) {
			errs = append(errs, fmt.Errorf("the table %[1]s lacks its primary key: if a restore is running, wait for its end; otherwise keep only one row for each (%[2]s), "+
				"and run %[3]s", name, list(key), fmt.Sprintf(db.server.facts().addKey, name, list(key))))
		}
	}
	return errors.Join(errs...)
}

// changeExactly runs a statement, and returns ErrMoved unless it has changed so many rows.
func changeExactly(ctx context.Context, s server, q Queryer, rows int, text string, args []any) error {
	result, err := q.ExecContext(ctx, s.rewritePlaceholders(text), args...)
	if err != nil {
		return err
	}
	changed, err := result.RowsAffected()
	if err == nil && changed != int64(rows) {
		return ErrMoved
	}
	return err
}
