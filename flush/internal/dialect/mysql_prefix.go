package dialect

import (
	"fmt"
	"strings"
)

// statementPrefix returns the start of a write, or of a SELECT that locks nothing.
//
// MySQL and MariaDB have no per-transaction settings, and session settings would leak into the connection pool. Every
// statement therefore starts with the settings that it needs. See formatSettings for examples.
func (s mysql) statementPrefix(p *plan, verb string) string {
	if verb == "SELECT" {
		return s.prefixWithLock(p, verb, noLock)
	}
	return s.prefixWithLock(p, verb, updateLock)
}

// prefixWithLock returns the start of a statement: its verb, the given settings, those that the session lacks, and
// the timeouts for the lock that the statement takes.
func (s mysql) prefixWithLock(p *plan, verb string, lock rowLock, settings ...string) string {
	settings = s.appendSessionOverrides(settings, p, verb)

	// DB.Describe may display statements before the table was found in the catalog. They get no timeouts or lock hints.
	var hints []string
	foundInCatalog := !p.readAt.IsZero()
	if lock != noLock && foundInCatalog {
		settings = s.appendTimeouts(settings, p.limits, lock)
		hints = s.lockHints(p, verb)
	}

	prefix, hint := s.formatSettings(settings, hints...)
	return prefix + verb + hint + " "
}

// appendSessionOverrides appends the settings that the statement needs and the session lacks.
func (s mysql) appendSessionOverrides(settings []string, p *plan, verb string) []string {
	// Among other things, this mode makes the server reject invalid values instead of adjusting them.
	if s.session.needsMode() {
		settings = append(settings, "sql_mode = '"+s.session.modeOverride+"'")
	}

	isWrite := verb != "SELECT"
	switch {
	case isWrite && !p.zone.isUTC():
		// Writes run in the application's time zone, so that defaults and triggers see its clock.
		settings = append(settings, "time_zone = '"+p.zone.name+"'")
	case s.session.nonUTCZone && p.hasZonedColumn():
		// Otherwise, the zone only matters for TIMESTAMP columns, whose values are exchanged in UTC.
		settings = append(settings, "time_zone = '+00:00'")
	}

	// A sql_select_limit in the session would silently truncate results.
	if s.session.limitsRows {
		settings = append(settings, "sql_select_limit = 9223372036854775807")
	}
	return settings
}

// appendTimeouts appends the settings that limit how long a locking statement waits and runs.
func (s mysql) appendTimeouts(settings []string, limits statementLimits, lock rowLock) []string {
	if lock == skipLockedRows {
		// MariaDB fails with error 1180 if SKIP LOCKED is combined with a row lock timeout of 0, so limit only the
		// wait for table locks.
		settings = append(settings, s.tableWaitSetting())
	} else {
		settings = append(settings, s.waitSettings(limits.lockWait)...)
	}
	if s.isMariaDB && limits.maxTime > 0 {
		settings = append(settings, fmt.Sprint("max_statement_time = ", limits.maxTime.Seconds()))
	}
	return settings
}

// lockHints returns MySQL's optimizer hints for a statement that locks rows.
func (s mysql) lockHints(p *plan, verb string) (hints []string) {
	if verb == "SELECT" && p.limits.lockWait > 0 {
		// MySQL has no per-statement timeout for row locks, so limit the duration of the whole SELECT instead.
		hints = append(hints, maxExecutionTime(p.limits.lockWait))
	}
	if verb != "INSERT" {
		// Without an index hint, the server may scan a small table and block on unrelated rows. The hint names only
		// the table, which lets the server choose among its indexes.
		hints = append(hints, "INDEX("+s.quote(withoutSchema(p.table.Name))+")")
	}
	return hints
}

// formatSettings applies settings to one statement. MariaDB takes them as a prefix, and MySQL as an optimizer hint
// after the verb. The extra hints are only used on MySQL.
//
//	MariaDB: SET STATEMENT time_zone = '+00:00' FOR UPDATE ...
//	MySQL:   UPDATE /*+ SET_VAR(time_zone = '+00:00') */ ...
func (s mysql) formatSettings(settings []string, hints ...string) (prefix, hint string) {
	if s.isMariaDB {
		return setStatementPrefix(settings), ""
	}
	return "", optimizerComment(settings, hints)
}

func setStatementPrefix(settings []string) string {
	if len(settings) == 0 {
		return ""
	}
	return "SET STATEMENT " + commaList(settings) + " FOR "
}

func optimizerComment(settings, hints []string) string {
	for _, setting := range settings {
		hints = append(hints, "SET_VAR("+setting+")")
	}
	if len(hints) == 0 {
		return ""
	}
	return " /*+ " + strings.Join(hints, " ") + " */"
}
