package dialect

import "slices"

// traitsQuery selects these (trait, detail) pairs:
//
//   - 'id' and the name of each auto-increment or sequence column, or 'closed' if the user can't both select and
//     insert it.
//   - 'update' and the source of each BEFORE UPDATE trigger, and 'trigger' for each BEFORE INSERT trigger. The source
//     is empty without the TRIGGER privilege.
//   - On MySQL, 'writes' for each insert or update trigger.
//
// MySQL hides triggers entirely from a user without the TRIGGER privilege. The table of a take mapping is then assumed
// to have one.
func (s mysql) traitsQuery(info *tableInfo) (string, []any) {
	text := `SELECT IF(PRIVILEGES LIKE '%select%insert%', 'id', 'closed') AS trait, CAST(COLUMN_NAME AS CHAR) FROM information_schema.COLUMNS
WHERE TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ? AND (EXTRA LIKE '%auto_increment%' OR COLUMN_DEFAULT LIKE '%nextval(%')
UNION ALL SELECT IF(EVENT_MANIPULATION = 'UPDATE', 'update', 'trigger'), CAST(coalesce(ACTION_STATEMENT, '') AS CHAR) FROM information_schema.TRIGGERS
WHERE EVENT_OBJECT_SCHEMA = coalesce(?, DATABASE()) AND EVENT_OBJECT_TABLE = ? AND EVENT_MANIPULATION <> 'DELETE' AND ACTION_TIMING = 'BEFORE'`
	if s.isMariaDB {
		return text + highRowLimit, slices.Repeat(s.catalogArgs(info), 2)
	}
	text += `
UNION ALL SELECT 'writes', '' FROM information_schema.TRIGGERS
WHERE EVENT_OBJECT_SCHEMA = coalesce(?, DATABASE()) AND EVENT_OBJECT_TABLE = ? AND EVENT_MANIPULATION <> 'DELETE'`
	if !info.table.IsTaken {
		return text + highRowLimit, slices.Repeat(s.catalogArgs(info), 3)
	}
	// GRANTEE has the form 'user'@'host', so its quotes, CHAR(39), are removed to compare it with CURRENT_USER(). The
	// extra argument is the schema for SCHEMA_PRIVILEGES.
	return text + `
UNION ALL SELECT 'trigger', '' FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM (SELECT GRANTEE, PRIVILEGE_TYPE FROM information_schema.USER_PRIVILEGES
  UNION ALL SELECT GRANTEE, PRIVILEGE_TYPE FROM information_schema.TABLE_PRIVILEGES WHERE TABLE_SCHEMA = coalesce(?, DATABASE()) AND TABLE_NAME = ?
  UNION ALL SELECT GRANTEE, PRIVILEGE_TYPE FROM information_schema.SCHEMA_PRIVILEGES WHERE TABLE_SCHEMA = coalesce(?, DATABASE())) AS granted
  WHERE PRIVILEGE_TYPE = 'TRIGGER' AND HEX(REPLACE(GRANTEE, CHAR(39 USING ascii), '')) = HEX(CURRENT_USER()))` + highRowLimit,
		append(slices.Repeat(s.catalogArgs(info), 4), s.catalogArgs(info)[0])
}
