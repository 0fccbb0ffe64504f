package dialect

import "slices"

// traitsQuery selects the table's (trait, detail) pairs. It is a UNION of the parts below.
func (s mysql) traitsQuery(info *tableInfo) (string, []any) {
	tableArgs := s.catalogArgs(info)

	text := mysqlIDColumnsSQL + mysqlBeforeTriggersSQL
	args := slices.Concat(tableArgs, tableArgs)
	if s.isMariaDB {
		return text + highRowLimit, args
	}

	text += mysqlWriteTriggersSQL
	args = append(args, tableArgs...)

	// MySQL hides triggers entirely from a user without the TRIGGER privilege. The table of a take mapping is
	// then assumed to have one.
	if info.table.IsTaken {
		schema, name := tableArgs[0], tableArgs[1]
		text += mysqlHiddenTriggersSQL
		args = append(args, schema, name, schema)
	}
	return text + highRowLimit, args
}

// mysqlIDColumnsSQL selects the name of each auto-increment or sequence column. Its trait is idColumn, or
// inaccessibleID if the user can't both select and insert it.
const mysqlIDColumnsSQL = `SELECT IF(PRIVILEGES LIKE '%select%insert%', 'id', 'closed') AS trait, ` +
	`CAST(COLUMN_NAME AS CHAR) FROM information_schema.COLUMNS
WHERE ` + mysqlIsTable + ` AND (EXTRA LIKE '%auto_increment%' OR COLUMN_DEFAULT LIKE '%nextval(%')`

// mysqlIsTriggerOfTable is the equivalent of mysqlIsTable for information_schema.TRIGGERS.
const mysqlIsTriggerOfTable = "EVENT_OBJECT_SCHEMA = coalesce(?, DATABASE()) AND EVENT_OBJECT_TABLE = ?"

// mysqlBeforeTriggersSQL selects the source of each BEFORE UPDATE trigger as updateTrigger, and of each BEFORE
// INSERT trigger as otherTrigger. The source is empty without the TRIGGER privilege.
const mysqlBeforeTriggersSQL = `
UNION ALL SELECT IF(EVENT_MANIPULATION = 'UPDATE', 'update', 'trigger'), ` +
	`CAST(coalesce(ACTION_STATEMENT, '') AS CHAR) FROM information_schema.TRIGGERS
WHERE ` + mysqlIsTriggerOfTable + ` AND EVENT_MANIPULATION <> 'DELETE' AND ACTION_TIMING = 'BEFORE'`

// mysqlWriteTriggersSQL selects writeTrigger for each insert or update trigger.
const mysqlWriteTriggersSQL = `
UNION ALL SELECT 'writes', '' FROM information_schema.TRIGGERS
WHERE ` + mysqlIsTriggerOfTable + ` AND EVENT_MANIPULATION <> 'DELETE'`

// mysqlHiddenTriggersSQL selects otherTrigger if the user has the TRIGGER privilege neither globally, nor on the
// table, nor on its schema. GRANTEE has the form 'user'@'host', so its quotes, CHAR(39), are removed to compare
// it with CURRENT_USER().
const mysqlHiddenTriggersSQL = `
UNION ALL SELECT 'trigger', '' FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM ` +
	`(SELECT GRANTEE, PRIVILEGE_TYPE FROM information_schema.USER_PRIVILEGES
  UNION ALL SELECT GRANTEE, PRIVILEGE_TYPE FROM information_schema.TABLE_PRIVILEGES WHERE ` + mysqlIsTable + `
  UNION ALL SELECT GRANTEE, PRIVILEGE_TYPE FROM information_schema.SCHEMA_PRIVILEGES ` +
	`WHERE TABLE_SCHEMA = coalesce(?, DATABASE())) AS granted
  WHERE PRIVILEGE_TYPE = 'TRIGGER' AND HEX(REPLACE(GRANTEE, CHAR(39 USING ascii), '')) = HEX(CURRENT_USER()))`
