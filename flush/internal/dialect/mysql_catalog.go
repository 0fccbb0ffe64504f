package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

// catalogArgs returns the two arguments that identify a table in information_schema: its schema and its name. The
// schema is nil for an unqualified name, which the queries replace with DATABASE().
func (mysql) catalogArgs(info *tableInfo) []any {
	if schema, name, found := strings.Cut(info.table.Name, "."); found {
		return []any{schema, name}
	}
	return []any{nil, info.table.Name}
}

// whereTableName selects a table in information_schema. Its arguments are the schema, or "" for the current database,
// and the table's name.
const whereTableName = " WHERE table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND table_name = ?"

// readColumns loads the table's columns into info.dbColumns.
//
// Auto-increment and generated columns don't count as NOT NULL, because the server supplies their values. MariaDB
// reports the default of a nullable column as the string 'NULL' if it has no other, so that doesn't count as a
// default.
func (s mysql) readColumns(ctx context.Context, q Queryer, info *tableInfo) error {
	return query(ctx, q, func(rows *sql.Rows) error {
		var c columnInfo
		if err := rows.Scan(&c.name, &c.typ, &c.collation, &c.isNotNull, &c.isComputed, &c.isView, &c.hasDefault); err != nil {
			return err
		}
		c.enforced = parseType(mysqlTypes, c.typ)
		c.enforced.isUnsigned = strings.Contains(c.typ, "unsigned")
		if c.enforced.family == datetimeFamily || c.enforced.family == timeOfDayFamily {
			c.enforced.size = max(c.enforced.size, 0) // without a size, there are only whole seconds
		}
		c.nearest = c.enforced.nearestType()
		info.dbColumns = append(info.dbColumns, c)
		return nil
	}, `SELECT COLUMN_NAME, COLUMN_TYPE, coalesce(COLLATION_NAME, ''),
  IS_NULLABLE = 'NO' AND EXTRA NOT LIKE '%auto_increment%' AND coalesce(GENERATION_EXPRESSION, '') = '',
  coalesce(GENERATION_EXPRESSION, '') <> '',
  EXISTS (SELECT 1 FROM information_schema.VIEWS WHERE TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ?),
  COLUMN_DEFAULT IS NOT NULL AND (IS_NULLABLE = 'NO' OR COLUMN_DEFAULT <> 'NULL')
FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ? ORDER BY ORDINAL_POSITION`+highRowLimit, slices.Repeat(s.catalogArgs(info), 2)...)
}

// readIndexes loads the unique indexes. It also records a problem if the table doesn't use InnoDB.
//
// The query returns (index, column, is primary) for each indexed column. A prefix is reported as name(10) and a
// functional key part as "an expression", so that neither is mistaken for a whole column.
func (s mysql) readIndexes(ctx context.Context, q Queryer, info *tableInfo) error {
	err := query(ctx, q, info.scanIndexColumn, `SELECT INDEX_NAME, concat(coalesce(COLUMN_NAME, 'an expression'), coalesce(concat('(', SUB_PART, ')'), '')), INDEX_NAME = 'PRIMARY'
FROM information_schema.STATISTICS WHERE TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ? AND NON_UNIQUE = 0
ORDER BY INDEX_NAME, SEQ_IN_INDEX`+highRowLimit, s.catalogArgs(info)...)
	if err != nil {
		return err
	}
	// Find the indexes that FORCE INDEX may name. MariaDB can't search the hash index that it creates for a long
	// unique column, or an index marked IGNORED. Only 10.6 and later have that flag and execute the /*M!100600
	// comment.
	if s.isMariaDB {
		info.searchable, err = queryColumn[string](ctx, q, `SELECT INDEX_NAME FROM information_schema.STATISTICS
WHERE TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ? AND INDEX_TYPE = 'BTREE' /*M!100600 AND IGNORED = 'NO' */`+highRowLimit, s.catalogArgs(info)...)
		if err != nil {
			return err
		}
	}
	return s.readStorageEngine(ctx, q, info)
}

// readStorageEngine adds to info.problems if the table doesn't use InnoDB.
func (s mysql) readStorageEngine(ctx context.Context, q Queryer, info *tableInfo) error {
	engines, err := queryColumn[string](ctx, q, `SELECT coalesce(ENGINE, '') FROM information_schema.TABLES
WHERE TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ?`, s.catalogArgs(info)...)
	if err != nil {
		return err
	}
	for _, engine := range engines {
		if !strings.EqualFold(engine, "InnoDB") {
			info.problems = append(info.problems, fmt.Errorf("table %q uses storage engine %q, but fenced writes require InnoDB transactions: ALTER TABLE %s ENGINE=InnoDB",
				info.table.Name, engine, info.quotedName))
		}
	}
	return nil
}

// readZone returns the time zone that the application presumably uses. That is the session's zone unless it is
// +00:00, and otherwise the server's default.
func (s mysql) readZone(ctx context.Context, q Queryer) (localZone, error) {
	setting := "@@global.time_zone"
	if s.session.nonUTCZone {
		setting = "@@time_zone"
	}
	var name string
	var system sql.NullString
	var offsetMinutes sql.NullInt64
	err := query(ctx, q, scanInto(&name, &system, &offsetMinutes),
		"SELECT "+setting+", @@system_time_zone, TIMESTAMPDIFF(MINUTE, UTC_TIMESTAMP(), CONVERT_TZ(UTC_TIMESTAMP(), '+00:00', "+setting+")) LIMIT 1")
	if err != nil {
		return localZone{}, err
	}
	if name == "SYSTEM" && system.String == "UTC" {
		return localZone{}, nil
	}
	return localZone{name: name, offset: time.Duration(offsetMinutes.Int64) * time.Minute}, nil
}

// warningQueries select the tables to which deletes cascade, and the first column of each index. Both take args.
func (s mysql) warningQueries(info *tableInfo) (cascades, indexed string, args []any) {
	cascades = `SELECT DISTINCT TABLE_NAME FROM information_schema.REFERENTIAL_CONSTRAINTS
WHERE CONSTRAINT_SCHEMA = coalesce(?, DATABASE()) AND REFERENCED_TABLE_NAME = ? AND DELETE_RULE = 'CASCADE' ORDER BY 1`
	indexed = `SELECT coalesce(COLUMN_NAME, '') FROM information_schema.STATISTICS
WHERE TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ? AND SEQ_IN_INDEX = 1 AND INDEX_TYPE = 'BTREE'` + highRowLimit
	return cascades, indexed, s.catalogArgs(info)
}

// checkTransactional rejects a table that doesn't use InnoDB, and a view, whose engine is NULL in the catalog.
func (mysql) checkTransactional(ctx context.Context, q Queryer, t usersql.TableName) error {
	return query(ctx, q, func(rows *sql.Rows) error {
		var engine sql.NullString
		if err := rows.Scan(&engine); err != nil {
			return err
		}
		if strings.EqualFold(engine.String, "InnoDB") {
			return nil
		}
		if !engine.Valid {
			return fmt.Errorf("view %s %w, because its support for transactions can't be verified: use the underlying table", t.Name, errUnusable)
		}
		return fmt.Errorf("table %s %w, because its storage engine is %s and fenced writes require InnoDB transactions: ALTER TABLE %[1]s ENGINE=InnoDB",
			t.Name, errUnusable, engine.String)
	}, "SELECT engine FROM information_schema.tables"+whereTableName+" LIMIT 1", t.Schema, t.Name)
}

// checkPrivileges runs EXPLAIN on a statement, with NULL for every argument. It removes MariaDB's prefix SET STATEMENT
// ... FOR, which can't follow EXPLAIN.
func (mysql) checkPrivileges(ctx context.Context, q Queryer, text string) error {
	if strings.HasPrefix(text, "SET STATEMENT ") {
		_, text, _ = strings.Cut(text, " FOR ")
	}
	return query(ctx, q, ignoreRow, "EXPLAIN "+text, make([]any, strings.Count(text, "?"))...)
}

// referencesQuery selects one row for each column of each foreign key. The referenced schema is empty if it is the
// current database.
func (s mysql) referencesQuery(info *tableInfo) (string, []any) {
	return `SELECT CONSTRAINT_NAME, COLUMN_NAME, coalesce(nullif(REFERENCED_TABLE_SCHEMA, DATABASE()), ''), REFERENCED_TABLE_NAME, REFERENCED_COLUMN_NAME
FROM information_schema.KEY_COLUMN_USAGE WHERE TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ? AND REFERENCED_TABLE_NAME IS NOT NULL
ORDER BY CONSTRAINT_NAME, ORDINAL_POSITION` + highRowLimit, s.catalogArgs(info)
}
