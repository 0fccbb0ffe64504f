package dialect

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// ErrMoved means that lockkeeper_taken or lockkeeper_parked no longer has what the caller has read there.
// The transaction has to be rolled back.
var ErrMoved = errors.New("another transaction has changed the record of what was taken from Redis")

// errUnusable marks a refusal that this package makes in place of the database.
var errUnusable = unfitTable{errors.New("can't be used")}

// maxListed limits the slots or ids in one statement.
const maxListed = 100

// CreateTaken returns the statements that create lockkeeper_taken and lockkeeper_parked if they do not exist.
// Names and values are stored as bytes, so no encoding refuses them and no collation confuses them.
func (db *DB) CreateTaken() []string {
	job, position, bytes, moment := "BLOB", "TEXT", "BLOB", "TEXT"
	switch db.server.(type) {
	case postgres:
		job, bytes, moment = "BYTEA", "BYTEA", "TIMESTAMPTZ"
	case mysql:
		job, position, bytes, moment = "VARBINARY(200)", "VARBINARY(80)", "MEDIUMBLOB", "DATETIME(6)"
	}
	create := func(table, key string, columns ...string) string {
		return "CREATE TABLE IF NOT EXISTS " + table + " (\n  " + strings.Join(columns, " NOT NULL,\n  ") +
			" NOT NULL,\n  PRIMARY KEY (" + key + ")\n" + db.server.tableEnd()
	}
	parked := []string{"job " + job, "id BIGINT", "part INTEGER", "size BIGINT", "waits SMALLINT"}
	for name := range strings.SplitSeq(parkedTexts, ", ") {
		parked = append(parked, name+" "+bytes)
	}
	return []string{
		create("lockkeeper_taken", "job, slot", "job "+job, "slot INTEGER", "position "+position),
		create("lockkeeper_parked", "job, id, part", append(parked, "parked_at "+moment)...),
	}
}

// ProbeTaken returns why this user can't keep positions and parked entries, and the remedy. It writes
// nothing, and does not wait for a worker's transaction.
func (db *DB) ProbeTaken(ctx context.Context, q Queryer, code func(error) string) error {
	for i, t := range []struct{ name, columns, right, change string }{
		{"lockkeeper_taken", "job, slot, position", "UPDATE", "UPDATE lockkeeper_taken SET position = position"},
		{"lockkeeper_parked", parkedColumns, "DELETE", "DELETE FROM lockkeeper_parked"},
	} {
		for _, text := range []string{"INSERT INTO " + t.name + " (" + t.columns + ") SELECT " + t.columns + " FROM " + t.name, t.change} {
			if err := query(ctx, q, ignoreRow, "EXPLAIN "+text+" WHERE 1 = 0"); err != nil {
				remedy := "it can be made with\n" + db.CreateTaken()[i]
				if slices.Contains([]string{"42501", "1142", "1143"}, code(err)) { // a right is missing, on PostgreSQL and on MySQL
					remedy = fmt.Sprintf("after the migration, grant them: GRANT SELECT, INSERT, %s ON %s TO <user>", t.right, t.name)
				}
				return fmt.Errorf("check the table %s: %w; mappings with take need it, with the rights SELECT, INSERT and %s; %s", t.name, err, t.right, remedy)
			}
		}
		if err := db.checkTransactional(ctx, q, tableName{name: t.name}); err != nil {
			return err
		}
	}
	return nil
}

func ignoreRow(*sql.Rows) error { return nil }

// A tableName is the name of a table without quotes. An empty schema is that of the session.
type tableName struct{ schema, name string }

// whereTableName finds a tableName in the catalog of MySQL.
const whereTableName = " WHERE table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND table_name = ?"

// checkTransactional refuses a table that may keep a write after a rollback, or lose it after a commit.
func (db *DB) checkTransactional(ctx context.Context, q Queryer, t tableName) error {
	switch db.server.(type) {
	case postgres:
		return query(ctx, q, func(*sql.Rows) error {
			return fmt.Errorf("the table %s %w, because a crash empties it: ALTER TABLE %[1]s SET LOGGED", t.name, errUnusable)
		}, "SELECT 1 FROM pg_class WHERE oid = to_regclass($1::text) AND relpersistence <> 'p'", t.name)
	case mysql:
		return query(ctx, q, func(rows *sql.Rows) error {
			var engine sql.NullString
			if err := rows.Scan(&engine); err != nil || strings.EqualFold(engine.String, "InnoDB") {
				return err
			}
			if !engine.Valid {
				return fmt.Errorf("the view %s %w, because it does not show whether it has transactions: name the table behind it", t.name, errUnusable)
			}
			return fmt.Errorf("the table %s %w, because the engine %s has no transactions such as the fence needs: ALTER TABLE %[1]s ENGINE=InnoDB",
				t.name, errUnusable, engine.String)
		}, "SELECT engine FROM information_schema.tables"+whereTableName+" LIMIT 1", t.schema, t.name)
	}
	return nil
}

// ReadPositions returns the position of each slot of a job that has one.
func (db *DB) ReadPositions(ctx context.Context, q Queryer, job string) (map[int]string, error) {
	positions := make(map[int]string)
	err := query(ctx, q, func(rows *sql.Rows) error {
		var slot int
		var position string
		err := rows.Scan(&slot, &position)
		positions[slot] = position
		return err
	}, db.numberPlaceholders("SELECT slot, position FROM lockkeeper_taken WHERE job = ?"+unlimited), db.exactBytes(job))
	if err != nil {
		return nil, fmt.Errorf("read lockkeeper_taken: %w", err)
	}
	return positions, nil
}

// unlimited ends a query, and overrides the sql_select_limit of MySQL.
const unlimited = " LIMIT 9223372036854775807"

// A Move changes the position of a slot to another one. A position is ASCII text of at most 80 bytes.
// From is empty if the slot has none yet.
type Move struct {
	Slot     int
	From, To string
}

// MovePositions makes the moves, and returns ErrMoved unless every slot was at From. If another transaction is
// moving a slot away from there, MovePositions waits for its end.
func (db *DB) MovePositions(ctx context.Context, tx *sql.Tx, job string, moves []Move) error {
	var first, later []Move
	for _, m := range slices.SortedFunc(slices.Values(moves), func(a, b Move) int { return cmp.Compare(a.Slot, b.Slot) }) {
		if m.From == "" {
			first = append(first, m)
		} else {
			later = append(later, m)
		}
	}
	for group := range slices.Chunk(later, maxListed) {
		if err := db.updatePositions(ctx, tx, job, group); err != nil {
			return fmt.Errorf("update lockkeeper_taken: %w", err)
		}
	}
	for group := range slices.Chunk(first, maxListed) {
		if err := db.insertPositions(ctx, tx, job, group); err != nil {
			return fmt.Errorf("insert into lockkeeper_taken: %w", err)
		}
	}
	return nil
}

func (db *DB) updatePositions(ctx context.Context, tx *sql.Tx, job string, moves []Move) error {
	var to, slots, from []any
	for _, m := range moves {
		to, slots, from = append(to, m.Slot, m.To), append(slots, m.Slot), append(from, m.Slot, m.From)
	}
	bySlot := "CASE slot" + strings.Repeat(" WHEN ? THEN ?", len(moves)) + " END"
	text := "UPDATE lockkeeper_taken SET position = " + bySlot + " WHERE job = ? AND slot IN (" + repeated("?", len(moves)) + ") AND position = " + bySlot
	return db.changeExactly(ctx, tx, len(moves), text, slices.Concat(to, []any{db.exactBytes(job)}, slots, from))
}

func (db *DB) insertPositions(ctx context.Context, tx *sql.Tx, job string, moves []Move) error {
	var args []any
	for _, m := range moves {
		args = append(args, db.exactBytes(job), m.Slot, m.To)
	}
	into := "INTO lockkeeper_taken (job, slot, position) VALUES " + repeated("(?, ?, ?)", len(moves))
	if _, is := db.server.(mysql); is {
		return db.changeExactly(ctx, tx, len(moves), "INSERT IGNORE "+into, args)
	}
	return db.changeExactly(ctx, tx, len(moves), "INSERT "+into+" ON CONFLICT (job, slot) DO NOTHING", args)
}

// changeExactly runs a statement, and returns ErrMoved unless it has changed so many rows.
func (db *DB) changeExactly(ctx context.Context, tx *sql.Tx, rows int, text string, args []any) error {
	result, err := tx.ExecContext(ctx, db.numberPlaceholders(text), args...)
	if err != nil {
		return err
	}
	changed, err := result.RowsAffected()
	if err == nil && changed != int64(rows) {
		return ErrMoved
	}
	return err
}

// numberPlaceholders replaces the question marks of a text by $1, $2 and so on, if the database needs that.
func (db *DB) numberPlaceholders(text string) string {
	if _, is := db.server.(postgres); !is {
		return text
	}
	pieces := strings.Split(text, "?")
	for i := 1; i < len(pieces); i++ {
		pieces[i] = strconv.Itoa(i) + pieces[i]
	}
	return strings.Join(pieces, "$")
}

// exactBytes returns the argument for a column of bytes. On SQLite, bytes never equal a text that a person
// types. So it gets a text wherever a file in any encoding would return that unchanged.
func (db *DB) exactBytes(s string) any {
	if _, is := db.server.(sqlite); is && utf8.ValidString(s) && !strings.ContainsAny(s, "\x00\uFEFF\uFFFE\uFFFF") {
		return s
	}
	return []byte(s)
}
