package dialect

import "slices"

// traitsQuery returns a query for the table's auto-increment columns and triggers. Each row is a trait and a detail:
//
//	'id'       order_id         an auto-increment or sequence column
//	'closed'   order_id         the same, but the user can't both select and insert it
//	'update'   SET NEW.n = ...  a BEFORE UPDATE trigger
//	'trigger'  SET NEW.n = ...  a BEFORE INSERT trigger
//	'trigger'                   MySQL only: the table may have triggers that the user can't see
//	'hidden'                    the same, for a mapping without take
//	'after'                     MariaDB only: an AFTER INSERT or AFTER UPDATE trigger
//	'writes'                    MySQL only: any INSERT or UPDATE trigger
func (s mysql) traitsQuery(info *tableInfo) (string, []any) {
	tableArgs := s.catalogArgs(info)

	text := mysqlIDColumnsSQL + mysqlBeforeTriggersSQL
	args := slices.Concat(tableArgs, tableArgs, tableArgs)
	if s.isMariaDB {
		return text + mariaDBAfterTriggersSQL + highRowLimit, args
	}

	text += mysqlWriteTriggersSQL

	// MySQL hides triggers entirely from a user without the TRIGGER privilege. The table of a take mapping is
	// then assumed to have one.
	ifHidden := hiddenTriggers
	if info.table.IsTaken {
		ifHidden = otherTrigger
	}
	text += "\nUNION ALL SELECT '" + string(ifHidden) + "', ''" + mysqlHiddenTriggersSQL
	schema, name := tableArgs[0], tableArgs[1]
	return text + highRowLimit, append(args, schema, name, schema)
}

// mysqlIDColumnsSQL selects the 'id' and 'closed' rows.
const mysqlIDColumnsSQL = `SELECT IF(PRIVILEGES LIKE '%select%insert%', 'id', 'closed') AS trait, ` +
	`CAST(COLUMN_NAME AS CHAR) FROM information_schema.COLUMNS
WHERE ` + mysqlIsTable + ` AND (EXTRA LIKE '%auto_increment%' OR COLUMN_DEFAULT LIKE '%nextval(%')`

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
