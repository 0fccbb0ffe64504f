package dialect

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

// Queries in this file that end with a LIMIT, such as highRowLimit, do so to override the session's sql_select_limit.

// mysqlIsTable is the condition that selects one table in information_schema. It takes catalogArgs.
const mysqlIsTable = "TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ?"

// catalogArgs returns the two arguments that identify a table in information_schema: its schema and its name. The
// schema is nil for an unqualified name, which the queries replace with DATABASE().
func (mysql) catalogArgs(info *tableInfo) []any {
	if schema, name, found := strings.Cut(info.table.Name, "."); found {
		return []any{schema, name}
	}
	return []any{nil, info.table.Name}
}

// whereTableName is like mysqlIsTable, but takes the fields of a usersql.TableName: the schema, or "" for the
// current database, and the table's name.
const whereTableName = " WHERE table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND table_name = ?"

// readColumns loads the table's columns into info.dbColumns.
func (s mysql) readColumns(ctx context.Context, q Queryer, info *tableInfo) error {
	const (
		// Auto-increment and generated columns don't count as NOT NULL, because the server supplies their values.
		isNotNull = "IS_NULLABLE = 'NO' AND EXTRA NOT LIKE '%auto_increment%'" +
			" AND coalesce(GENERATION_EXPRESSION, '') = ''"

		isComputed = "coalesce(GENERATION_EXPRESSION, '') <> ''"
		isView     = "EXISTS (SELECT 1 FROM information_schema.VIEWS WHERE " + mysqlIsTable + ")"

		// MariaDB reports the string 'NULL' as the default of a nullable column that has none.
		hasDefault = "COLUMN_DEFAULT IS NOT NULL AND (IS_NULLABLE = 'NO' OR COLUMN_DEFAULT <> 'NULL')"
	)
	const text = `SELECT COLUMN_NAME, COLUMN_TYPE, coalesce(COLLATION_NAME, ''),
  ` + isNotNull + `,
  ` + isComputed + `,
  ` + isView + `,
  ` + hasDefault + `, coalesce(COLUMN_DEFAULT, '')
FROM information_schema.COLUMNS WHERE ` + mysqlIsTable + ` ORDER BY ORDINAL_POSITION` + highRowLimit

	var c columnInfo
	addColumn := func() {
		c.enforced = s.parseDeclaredType(c.typ)
		c.nearest = c.enforced.nearestType() // the closest type that a mapping can declare
		info.dbColumns = append(info.dbColumns, c)
	}
	scan := scanEach(addColumn, &c.name, &c.typ, &c.collation, &c.isNotNull, &c.isComputed, &c.isView, &c.hasDefault, &c.defaultSQL)
	args := slices.Repeat(s.catalogArgs(info), 2) // mysqlIsTable occurs twice
	return query(ctx, q, scan, text, args...)
}

// parseDeclaredType parses a COLUMN_TYPE, such as "int(10) unsigned".
func (mysql) parseDeclaredType(declared string) sqlType {
	typ := parseType(mysqlTypes, declared)
	typ.isUnsigned = strings.Contains(declared, "unsigned")

	// A time type without a size stores whole seconds, so datetime means datetime(0).
	if typ.family == datetimeFamily || typ.family == timeOfDayFamily {
		typ.size = max(typ.size, 0) // an undeclared size is negative
	}
	return typ
}

// readIndexes loads the table's indexes. It also records a problem if the table doesn't use InnoDB.
func (s mysql) readIndexes(ctx context.Context, q Queryer, info *tableInfo) error {
	if err := s.readUniqueIndexes(ctx, q, info); err != nil {
		return err
	}
	if s.isMariaDB {
		if err := s.readSearchableIndexes(ctx, q, info); err != nil {
			return err
		}
	}
	return s.readStorageEngine(ctx, q, info)
}

// readUniqueIndexes loads info.primary and info.unique.
func (s mysql) readUniqueIndexes(ctx context.Context, q Queryer, info *tableInfo) error {
	// An indexed prefix is reported as name(10) and a functional key part as "an expression", so that neither
	// is mistaken for a whole column.
	const column = "concat(coalesce(COLUMN_NAME, 'an expression'), coalesce(concat('(', SUB_PART, ')'), ''))"

	// MariaDB adds this column to each unique index of a system-versioned table. It is equal in all current rows.
	const rowEnd = "SELECT COLUMN_NAME FROM information_schema.COLUMNS WHERE " + mysqlIsTable +
		" AND GENERATION_EXPRESSION = 'ROW END'"

	filter, args := "", s.catalogArgs(info)
	if s.isMariaDB {
		filter = " AND COLUMN_NAME NOT IN (" + rowEnd + ")"
		args = slices.Repeat(args, 2)
	}
	text := `SELECT INDEX_NAME, ` + column + `, INDEX_NAME = 'PRIMARY'
FROM information_schema.STATISTICS WHERE ` + mysqlIsTable + ` AND NON_UNIQUE = 0` + filter + `
ORDER BY INDEX_NAME, SEQ_IN_INDEX` + highRowLimit
	return info.queryIndexes(ctx, q, text, args...)
}

// readSearchableIndexes loads the indexes that FORCE INDEX may name. MariaDB can't search the hash index that it
// creates for a long unique column, or an index marked IGNORED.
func (s mysql) readSearchableIndexes(ctx context.Context, q Queryer, info *tableInfo) (err error) {
	// Only MariaDB 10.6 and later have IGNORED, and only they execute the /*M!100600 comment.
	const text = `SELECT INDEX_NAME FROM information_schema.STATISTICS
WHERE ` + mysqlIsTable + ` AND INDEX_TYPE = 'BTREE' /*M!100600 AND IGNORED = 'NO' */` + highRowLimit

	info.searchable, err = queryColumn[string](ctx, q, text, s.catalogArgs(info)...)
	return err
}

// readStorageEngine adds to info.problems if the table doesn't use InnoDB.
func (s mysql) readStorageEngine(ctx context.Context, q Queryer, info *tableInfo) error {
	const text = `SELECT coalesce(ENGINE, '') FROM information_schema.TABLES
WHERE ` + mysqlIsTable
	engines, err := queryColumn[string](ctx, q, text, s.catalogArgs(info)...)
	if err != nil {
		return err
	}

	for _, engine := range engines {
		if strings.EqualFold(engine, "InnoDB") {
			continue
		}
		problem := fmt.Errorf("table %q uses storage engine %q, but fenced writes require InnoDB transactions; "+
			"this blocks writes while it copies the table: ALTER TABLE %s ENGINE=InnoDB", info.table.Name, engine, info.quotedName)
		info.problems = append(info.problems, problem)
	}
	return nil
}

// readPoolInfo selects an arbitrary DATETIME, which the driver returns as a time.Time in its zone if parseTime is set.
func (s mysql) readPoolInfo(ctx context.Context, q Queryer) (PoolInfo, error) {
	const text = "SELECT @@version, @@character_set_client, @@character_set_connection, " +
		"CAST('2000-01-01 12:00:00' AS DATETIME) LIMIT 1"
	var version, clientCharset, connectionCharset string
	var datetime any
	if err := query(ctx, q, scanInto(&version, &clientCharset, &connectionCharset, &datetime), text); err != nil {
		return PoolInfo{}, err
	}

	var info PoolInfo
	if !s.isMariaDB && strings.Contains(strings.ToLower(version), "mariadb") {
		// MariaDB ignores the optimizer hints that carry a statement's settings on MySQL.
		info.dialectWarning = "the server is MariaDB, but the dialect is sqlfence.MySQL, " +
			"so values can be truncated and times shifted: use sqlfence.MariaDB"
	}
	if isUTF8MB3(clientCharset) || isUTF8MB3(connectionCharset) {
		info.textWarning = "the connection's character set is utf8 (utf8mb3), " +
			"so text with emoji or other 4-byte characters is rejected or altered: connect with charset=utf8mb4"
	}
	if parsed, isTime := datetime.(time.Time); isTime {
		info.driverZone = parsed.Location()
	}
	return info, nil
}

// isUTF8MB3 recognizes both names of the character set. Older servers report utf8.
func isUTF8MB3(charset string) bool { return charset == "utf8mb3" || charset == "utf8" }

// readZone returns the time zone that the application presumably uses. That is the session's zone unless it is
// +00:00, and otherwise the server's default. A session at +00:00 says nothing about the application, because the
// lockkeeper binary sets that zone on its own connections.
func (s mysql) readZone(ctx context.Context, q Queryer) (localZone, error) {
	setting := "@@global.time_zone"
	if s.session.nonUTCZone {
		setting = "@@time_zone"
	}
	localNow := "CONVERT_TZ(UTC_TIMESTAMP(), '+00:00', " + setting + ")"
	offset := "TIMESTAMPDIFF(MINUTE, UTC_TIMESTAMP(), " + localNow + ")"
	text := "SELECT " + setting + ", @@system_time_zone, " + offset + " LIMIT 1"

	var name string
	var system sql.NullString
	var offsetMinutes sql.NullInt64
	if err := query(ctx, q, scanInto(&name, &system, &offsetMinutes), text); err != nil {
		return localZone{}, err
	}

	if name == "SYSTEM" && system.String == "UTC" {
		return localZone{}, nil
	}
	return localZone{name: name, system: system.String, offset: time.Duration(offsetMinutes.Int64) * time.Minute}, nil
}

// warningQueries select the tables to which deletes cascade, and the first column of each index. Both take args.
func (s mysql) warningQueries(info *tableInfo) (cascades, indexed string, args []any) {
	cascades = `SELECT DISTINCT TABLE_NAME FROM information_schema.REFERENTIAL_CONSTRAINTS
WHERE CONSTRAINT_SCHEMA = coalesce(?, DATABASE()) AND REFERENCED_TABLE_NAME = ? AND DELETE_RULE = 'CASCADE' ORDER BY 1`

	indexed = `SELECT coalesce(COLUMN_NAME, '') FROM information_schema.STATISTICS
WHERE ` + mysqlIsTable + ` AND SEQ_IN_INDEX = 1 AND INDEX_TYPE = 'BTREE'` + highRowLimit
	return cascades, indexed, s.catalogArgs(info)
}

func (s mysql) isPartitioned(ctx context.Context, q Queryer, info *tableInfo) (bool, error) {
	const text = "SELECT count(*) > 0 FROM information_schema.TABLES WHERE " + mysqlIsTable +
		" AND CREATE_OPTIONS LIKE '%partitioned%'"
	return queryValue[bool](ctx, q, text, s.catalogArgs(info)...)
}

// checkTransactional rejects a table that doesn't use InnoDB, and a view, whose engine is NULL in the catalog.
func (mysql) checkTransactional(ctx context.Context, q Queryer, t usersql.TableName) error {
	const text = "SELECT engine FROM information_schema.tables" + whereTableName + " LIMIT 1"
	engines, err := queryColumn[sql.NullString](ctx, q, text, t.Schema, t.Name)
	if err != nil || len(engines) == 0 {
		return err
	}

	engine := engines[0]
	if !engine.Valid {
		return fmt.Errorf("view %s %w, because its support for transactions can't be verified: "+
			"use the underlying table", t.Name, errUnusable)
	}
	if !strings.EqualFold(engine.String, "InnoDB") {
		return fmt.Errorf("table %s %w, because its storage engine is %s and fenced writes require "+
			"InnoDB transactions; this blocks writes while it copies the table: ALTER TABLE %[1]s ENGINE=InnoDB",
			t.Name, errUnusable, engine.String)
	}
	return nil
}

// checkPrivileges runs EXPLAIN on a statement, with NULL for every argument. It removes MariaDB's prefix SET STATEMENT
// ... FOR, which can't follow EXPLAIN.
func (mysql) checkPrivileges(ctx context.Context, q Queryer, text string) error {
	if strings.HasPrefix(text, "SET STATEMENT ") {
		_, text, _ = strings.Cut(text, " FOR ")
	}
	nulls := make([]any, strings.Count(text, "?"))
	return query(ctx, q, ignoreRow, "EXPLAIN "+text, nulls...)
}

// referencesQuery selects one row for each column of each foreign key. The referenced schema is empty if it is the
// current database.
func (s mysql) referencesQuery(info *tableInfo) (string, []any) {
	const schema = "coalesce(nullif(REFERENCED_TABLE_SCHEMA, DATABASE()), '')"
	const text = `SELECT CONSTRAINT_NAME, COLUMN_NAME, ` + schema + `, REFERENCED_TABLE_NAME, REFERENCED_COLUMN_NAME
FROM information_schema.KEY_COLUMN_USAGE WHERE ` + mysqlIsTable + ` AND REFERENCED_TABLE_NAME IS NOT NULL
ORDER BY CONSTRAINT_NAME, ORDINAL_POSITION` + highRowLimit
	return text, s.catalogArgs(info)
}

func (s mysql) readTraits(ctx context.Context, q Queryer, info *tableInfo) (map[trait][]string, error) {
	text, args := s.traitsQuery(info)
	return queryDetails[trait](ctx, q, text, args...)
}

// traitsQuery returns a query for the table's auto-increment columns and triggers. Each row is a trait and a detail:
//
//	'id'       order_id         an auto-increment or sequence column
//	'closed'   order_id         the same, but the user can't both select and insert it
//	'update'   SET NEW.n = ...  a BEFORE UPDATE trigger
//	'trigger'  SET NEW.n = ...  a BEFORE INSERT trigger
//	'hidden'                    MySQL only: the table may have triggers that the user can't see
//	'unkeyed'                   a mirror only: no unique index includes a key column
//	'after'                     MariaDB only: an AFTER INSERT or AFTER UPDATE trigger
//	'zero'     posted_at        MariaDB only: a column that defaults to 0000-00-00
//	'writes'                    MySQL only: any INSERT or UPDATE trigger
func (s mysql) traitsQuery(info *tableInfo) (string, []any) {
	tableArgs := s.catalogArgs(info)

	text := mysqlIDColumnsSQL + mysqlBeforeTriggersSQL
	args := slices.Concat(tableArgs, tableArgs)
	if info.table.IsMirror() {
		text += mysqlNoKeyIndexSQL
		args = append(args, tableArgs...)
		args = append(args, strings.Join(columnNames(info.table.Key), ","))
	}
	if s.isMariaDB {
		text += mariaDBAfterTriggersSQL + mariaDBZeroDefaultsSQL
		return text + highRowLimit, slices.Concat(args, tableArgs, tableArgs)
	}

	text += mysqlWriteTriggersSQL
	args = append(args, tableArgs...)

	// MySQL hides triggers entirely from a user without the TRIGGER privilege.
	text += "\nUNION ALL SELECT 'hidden', ''" + mysqlHiddenTriggersSQL
	schema, name := tableArgs[0], tableArgs[1]
	return text + highRowLimit, append(args, schema, name, schema)
}

// mysqlIDColumnsSQL selects the 'id' and 'closed' rows.
const mysqlIDColumnsSQL = `SELECT IF(PRIVILEGES LIKE '%select%insert%', 'id', 'closed') AS trait, ` +
	`CAST(COLUMN_NAME AS CHAR) FROM information_schema.COLUMNS
WHERE ` + mysqlIsTable + ` AND (EXTRA LIKE '%auto_increment%' OR COLUMN_DEFAULT LIKE '%nextval(%')`

// mysqlNoKeyIndexSQL selects the 'unkeyed' row unless a unique index includes a key column. It takes catalogArgs, and
// the comma-separated names of the key columns.
//
// An index with further columns counts too. With the key id and the index (id, day), the table has several rows per key
// by design, and an update by key would overwrite those of earlier days.
const mysqlNoKeyIndexSQL = `
UNION ALL SELECT 'unkeyed', '' FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM information_schema.STATISTICS
WHERE ` + mysqlIsTable + ` AND NON_UNIQUE = 0 AND find_in_set(lower(COLUMN_NAME), lower(?)) > 0)`

// mysqlIsTriggerOfTable is the equivalent of mysqlIsTable for information_schema.TRIGGERS.
const mysqlIsTriggerOfTable = "EVENT_OBJECT_SCHEMA = coalesce(?, DATABASE()) AND EVENT_OBJECT_TABLE = ?"

// mysqlBeforeTriggersSQL selects the source of the BEFORE triggers, which is empty without the TRIGGER privilege.
const mysqlBeforeTriggersSQL = `
UNION ALL SELECT IF(EVENT_MANIPULATION = 'UPDATE', 'update', 'trigger'), ` +
	`CAST(coalesce(ACTION_STATEMENT, '') AS CHAR) FROM information_schema.TRIGGERS
WHERE ` + mysqlIsTriggerOfTable + ` AND EVENT_MANIPULATION <> 'DELETE' AND ACTION_TIMING = 'BEFORE'`

// mysqlWriteTriggersSQL selects the 'writes' rows.
const mysqlWriteTriggersSQL = `
UNION ALL SELECT 'writes', '' FROM information_schema.TRIGGERS
WHERE ` + mysqlIsTriggerOfTable + ` AND EVENT_MANIPULATION <> 'DELETE'`

// mariaDBAfterTriggersSQL selects the 'after' rows.
const mariaDBAfterTriggersSQL = `
UNION ALL SELECT 'after', '' FROM information_schema.TRIGGERS
WHERE ` + mysqlIsTriggerOfTable + ` AND EVENT_MANIPULATION <> 'DELETE' AND ACTION_TIMING = 'AFTER'`

// mysqlHiddenTriggersSQL yields a row unless the user has the TRIGGER privilege globally, on the table or on its
// schema. Removing the quotes turns the GRANTEE 'user'@'host' into the user@host of CURRENT_USER(). The quote is taken
// from GRANTEE, because MySQL escapes a constant one with a backslash, which fails under NO_BACKSLASH_ESCAPES.
const mysqlHiddenTriggersSQL = ` FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM ` +
	`(SELECT GRANTEE, PRIVILEGE_TYPE FROM information_schema.USER_PRIVILEGES
  UNION ALL SELECT GRANTEE, PRIVILEGE_TYPE FROM information_schema.TABLE_PRIVILEGES WHERE ` + mysqlIsTable + `
  UNION ALL SELECT GRANTEE, PRIVILEGE_TYPE FROM information_schema.SCHEMA_PRIVILEGES ` +
	`WHERE TABLE_SCHEMA = coalesce(?, DATABASE())) AS granted
  WHERE PRIVILEGE_TYPE = 'TRIGGER' AND HEX(REPLACE(GRANTEE, LEFT(GRANTEE, 1), '')) = HEX(CURRENT_USER()))`

// writeTargetsQuery finds a trigger's source only if the user has the TRIGGER privilege.
func (s mysql) writeTargetsQuery(info *tableInfo) (string, []any) {
	const text = `SELECT 'schema', CAST(coalesce(DATABASE(), '') AS CHAR)
UNION ALL SELECT 'trigger', CAST(coalesce(ACTION_STATEMENT, '') AS CHAR) FROM information_schema.TRIGGERS
WHERE ` + mysqlIsTriggerOfTable + ` AND EVENT_MANIPULATION <> 'DELETE'` + highRowLimit
	return text, s.catalogArgs(info)
}

// readLocation identifies the server, and the servers that it has replicated from.
func (mysql) readLocation(ctx context.Context, q Queryer, _ string) (location Location, err error) {
	if err := query(ctx, q, scanInto(&location.Name), "SELECT coalesce(DATABASE(), '')"); err != nil {
		return location, err
	}

	const text = `SHOW GLOBAL VARIABLES WHERE Variable_name IN ` +
		`('hostname', 'port', 'server_id', 'server_uuid', 'gtid_executed', 'gtid_slave_pos',
  'wsrep_on', 'wsrep_cluster_name', 'group_replication_group_name')`
	variables, err := queryMap[string, string](ctx, q, text)
	if err != nil {
		return location, err
	}

	// A server appears under this name in its replicas' global transaction IDs (GTIDs). MariaDB has no
	// server_uuid.
	self := cmp.Or(variables["server_uuid"], variables["server_id"])
	location.Lineage = self
	location.Server = variables["hostname"] + ":" + variables["port"] + "/" + self
	location.Instance = location.Server

	// gtid_executed is MySQL's variable, and gtid_slave_pos is MariaDB's.
	location.Ancestors = otherServerUUIDs(variables["gtid_executed"], self)
	location.Ancestors = append(location.Ancestors, sourceServerIDs(variables["gtid_slave_pos"])...)

	// All nodes of a cluster use the cluster's name as their lineage.
	if cluster := mysqlClusterName(variables); cluster != "" {
		location.Lineage = cluster
		location.Ancestors = append(location.Ancestors, cluster)
	}
	return location, nil
}

// otherServerUUIDs returns the servers other than self in a list of MySQL GTIDs, each of the form
// server_uuid:1-42. See https://dev.mysql.com/doc/refman/8.4/en/replication-gtids-concepts.html
func otherServerUUIDs(gtids, self string) (uuids []string) {
	for gtid := range strings.SplitSeq(gtids, ",") {
		uuid, _, _ := strings.Cut(strings.TrimSpace(gtid), ":")
		if uuid != "" && uuid != self {
			uuids = append(uuids, uuid)
		}
	}
	return uuids
}

// sourceServerIDs returns the servers in a list of MariaDB GTIDs, each of the form domain-server_id-sequence.
// See https://mariadb.com/kb/en/gtid/
func sourceServerIDs(gtids string) (ids []string) {
	for gtid := range strings.SplitSeq(gtids, ",") {
		if parts := strings.Split(gtid, "-"); len(parts) == 3 {
			ids = append(ids, parts[1])
		}
	}
	return ids
}

// mysqlClusterName returns the name of the server's Galera Cluster or replication group, if it has one.
func mysqlClusterName(variables map[string]string) string {
	if variables["wsrep_on"] == "ON" {
		return variables["wsrep_cluster_name"]
	}
	return variables["group_replication_group_name"]
}
