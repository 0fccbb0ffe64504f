package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// bindMySQL returns the text of a statement with its settings. A setting of the session would stay behind in
// the pool if the transaction were cancelled.
func (s *Statements) bindMySQL(ctx context.Context, q Queryer, server mysql, one *statement) (string, error) {
	written, named := one.mysqlTables()
	for _, t := range written {
		if err := s.db.checkTransactional(ctx, q, t); err != nil {
			return "", err
		}
	}
	settings, err := s.chooseSettings(ctx, q, one, named)
	if err != nil {
		return "", err
	}
	text := one.rewrite(func(i int, t token) string {
		if i == one.verb && len(settings) > 0 && !server.mariadb {
			return t.text + " /*+ SET_VAR(" + strings.Join(settings, ") SET_VAR(") + ") */"
		}
		if t.kind != paramToken {
			return t.text
		}
		switch typ := s.params[t.param].Type; typ.Kind {
		case value.Decimal, value.Timestamp, value.Date: // they are sent as texts, with which the server computes as floats
			return " CAST(? AS " + server.columnType(typ, false) + ")"
		}
		return "?"
	})
	if len(settings) > 0 && server.mariadb {
		text = "SET STATEMENT " + list(settings) + " FOR " + text
	}
	return text, nil
}

// bindBlock returns one statement that does the work of texts for blockRows rows, or "". MariaDB has compound
// statements, which stop at the first error. MySQL has them only in stored programs.
func (s *Statements) bindBlock(ctx context.Context, q Queryer, server mysql, texts []string) (string, error) {
	if server.mariadb {
		return "BEGIN NOT ATOMIC " + strings.Repeat(strings.Join(texts, "; ")+"; ", blockRows) + "END", nil
	}
	if len(s.parsed) == 1 {
		if many := s.parsed[0].repeatValues(blockRows); many != nil {
			return s.bindMySQL(ctx, q, server, many)
		}
	}
	return "", nil
}

// repeatValues returns an INSERT with n times its row. It returns nil unless all parameters are in that row, and
// nothing in the statement asks about earlier ones.
func (s *statement) repeatValues(n int) *statement {
	open := 1 + slices.IndexFunc(s.tokens, func(t token) bool { return t.depth == 0 && t.is("VALUES") })
	if !s.at(0).is("INSERT") || !s.at(open).is("(") || s.has("SELECT", "TABLE", "SET", "VALUE", "@", "LAST_INSERT_ID", "ROW_COUNT") {
		return nil
	}
	end := open + 2 + slices.IndexFunc(s.tokens[open+1:], func(t token) bool { return t.depth == 0 })
	if s.at(end).is(",") || slices.ContainsFunc(s.tokens[end:], func(t token) bool { return t.kind == paramToken }) {
		return nil
	}
	next := append([]token{{kind: signToken, text: ","}}, s.tokens[open:end]...)
	return &statement{tokens: slices.Concat(s.tokens[:end], slices.Repeat(next, n-1), s.tokens[end:]), params: slices.Repeat(s.params, n)}
}

// chooseSettings returns what a statement needs and the session lacks: the strict mode, and the time zone in which
// the application's own NOW() is. It refuses a statement that the session would misread.
func (s *Statements) chooseSettings(ctx context.Context, q Queryer, one *statement, named []tableName) (settings []string, err error) {
	session, err := mysql{}.readSession(ctx, q)
	if err != nil {
		return nil, err
	}
	var mode, serverMode, serverZone string
	err = query(ctx, q, func(rows *sql.Rows) error { return rows.Scan(&mode, &serverMode, &serverZone) },
		"SELECT @@sql_mode, @@global.sql_mode, IF(@@global.time_zone = 'SYSTEM' AND @@system_time_zone = 'UTC', '+00:00', @@global.time_zone) LIMIT 1")
	switch {
	case err != nil:
		return nil, err
	case one.has("||") && !strings.Contains(mode, "PIPES_AS_CONCAT"):
		return nil, fmt.Errorf("|| %w, because this database would not join texts with it: write CONCAT(a, b), or OR", errUnusable)
	case strings.Contains(serverMode, "ANSI_QUOTES") && !strings.Contains(mode, "ANSI_QUOTES") &&
		slices.ContainsFunc(one.tokens, func(t token) bool { return t.text[0] == '"' }):
		return nil, fmt.Errorf("double quotes %w, because the worker's session lacks the server's ANSI_QUOTES: put names in backticks", errUnusable)
	case session.mode != "":
		settings = append(settings, "sql_mode = '"+session.mode+"'")
	}
	if !session.otherZone && serverZone == "+00:00" {
		return settings, nil
	}
	needsUTC, err := s.needsUTC(ctx, q, one, named)
	if needsUTC && session.otherZone {
		settings = append(settings, "time_zone = '+00:00'")
	} else if !needsUTC && !session.otherZone {
		settings = append(settings, "time_zone = '"+serverZone+"'")
	}
	return settings, err
}

// needsUTC reports whether the server may read a parameter, which is a time in UTC, in the zone of the statement.
// It does that for a TIMESTAMP column, and not for a DATETIME.
func (s *Statements) needsUTC(ctx context.Context, q Queryer, one *statement, named []tableName) (needs bool, err error) {
	if !slices.ContainsFunc(one.params, func(i int) bool { return s.params[i].Type.Kind == value.Timestamp }) {
		return false, nil
	}
	needs = one.at(one.verb).is("SELECT") || one.has("UNIX_TIMESTAMP") // a SELECT writes through a function
	for _, t := range named {
		err := query(ctx, q, func(rows *sql.Rows) error {
			var column string
			err := rows.Scan(&column)
			needs = needs || one.fillsAllColumns() || slices.ContainsFunc(one.tokens, func(t token) bool { return strings.EqualFold(t.name(), column) })
			return err
		}, "SELECT column_name FROM information_schema.columns"+whereTableName+" AND data_type = 'timestamp'"+unlimited, t.schema, t.name)
		if err != nil {
			return false, err
		}
	}
	return needs, nil
}

// fillsAllColumns reports whether the statement inserts rows without naming their columns.
func (s *statement) fillsAllColumns() bool {
	source := slices.IndexFunc(s.tokens, func(t token) bool { return t.is("SELECT") || (t.depth == 0 && t.is("VALUES", "VALUE", "SET")) })
	return s.at(s.verb).is("INSERT", "REPLACE") && !s.at(source).is("SET") && !s.at(source-1).is(")")
}

// mysqlTables returns the tables that a statement may write to, and all that it names. Both lists can have
// further names, such as aliases.
func (s *statement) mysqlTables() (written, named []tableName) {
	modifiers := []string{"LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "QUICK", "IGNORE", "INTO", "FROM"}
	verb := s.at(s.verb)
	inTargets, subqueryDepth := false, 0
	for i, t := range s.tokens {
		switch {
		case i == s.verb:
			inTargets = !verb.is("SELECT")
			continue
		case t.depth == 0 && t.is("SET", "WHERE", "ORDER", "RETURNING"):
			inTargets = false
		case t.is("SELECT") && subqueryDepth == 0:
			subqueryDepth = t.depth
		case t.depth < subqueryDepth:
			subqueryDepth = 0
		}
		if (t.kind != wordToken && t.kind != quotedToken) || t.is(modifiers...) {
			continue
		}
		previous := s.at(i - 1)
		isJoined := previous.is("FROM", "JOIN", "STRAIGHT_JOIN", "USING")
		if inTargets && subqueryDepth == 0 && (isJoined || i == s.verb+1 || previous.is(modifiers...) || previous.is(",", "(")) {
			written = append(written, s.qualifiedName(i))
			inTargets = verb.is("UPDATE", "DELETE")
		} else if isJoined {
			named = append(named, s.qualifiedName(i))
		}
	}
	return written, append(named, written...)
}
