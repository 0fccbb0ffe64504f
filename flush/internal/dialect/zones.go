package dialect

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
)

// This file rejects the times whose zone would be a guess, in a database that isn't in UTC.

// An OffsetRule rejects a time without an offset for a column that has a time zone. The flush would read that time in
// UTC, and the application's own statements in the database's zone. A write that breaks the rule returns it as its error.
type OffsetRule struct {
	Column string // the name of the mapping's column or parameter
	index  int    // of the value in a row
	zone   localZone
}

// Rejects reports whether a row breaks the rule.
func (r OffsetRule) Rejects(row []any) bool { return value.LacksOffset(row[r.index]) }

func (r OffsetRule) Error() string {
	return fmt.Sprintf("the time has no offset, and the database's time zone is %s: name the zone of the times in Redis, "+
		"as in zone: Asia/Shanghai or zone: UTC (the former default), and retry", r.zone.describe())
}

// needsOffsetRule reports whether the times for a column need an offset.
func (info *tableInfo) needsOffsetRule(mapped Column, column *columnInfo) bool {
	if column == nil || !mapped.AssumesUTC || info.databaseZone.isUTC() || !column.enforced.hasDate() {
		return false
	}
	return info.server.buildCodec(info, mapped, column, false).storesInstants
}

// offsetRules returns the rules for the mapping's columns.
func (p *plan) offsetRules() []OffsetRule {
	var rules []OffsetRule
	for i, c := range p.columns {
		if p.needsOffsetRule(c, p.codecs[i].column) {
			rules = append(rules, OffsetRule{index: i, Column: c.Name, zone: p.databaseZone})
		}
	}
	return rules
}

// readOffsetRules returns the rules for the parameters whose times may lack an offset.
func (s *Statements) readOffsetRules(ctx context.Context, q Queryer, stmt *usersql.Statement) ([]OffsetRule, error) {
	var rules []OffsetRule
	for i, param := range s.params {
		if !param.AssumesUTC {
			continue
		}
		for _, copied := range stmt.FindCopies(i) {
			info, column, err := s.db.readAssignedColumn(ctx, q, copied)
			if err != nil {
				return nil, err
			}
			if err := info.readLocalZone(ctx, q); err != nil {
				return nil, err
			}
			if info.needsOffsetRule(param, column) {
				rules = append(rules, OffsetRule{index: i, Column: param.Name, zone: info.databaseZone})
			}
		}
	}
	return rules, nil
}

// checkOffsets returns an error if a row breaks a rule.
func checkOffsets(rules []OffsetRule, rows [][]any) error {
	for _, rule := range rules {
		if slices.ContainsFunc(rows, rule.Rejects) {
			return rule
		}
	}
	return nil
}

// checkClock rejects statements in which reading the clock changes the zone that a parameter is truncated or formatted
// in; see usesLocalZone. Adding "updated_at = now()" would otherwise move the first hours of February to January.
func (b *postgresBinding) checkClock(ctx context.Context, tx Queryer) error {
	run := &postgresRun{Statements: b.user, casts: b.casts}
	if !run.readsClock() {
		return nil
	}
	uses := b.findZoneDependence()
	clockChangesZone := run.usesCast("::timestamptz")
	if !clockChangesZone {
		uses = slices.DeleteFunc(uses, func(use parameterUse) bool {
			return !b.user.parsed[use.statement].BinsWithoutZone(use.token)
		})
	}
	if len(uses) == 0 {
		return nil
	}
	zone, err := b.readZone(ctx, tx)
	if err != nil || utcName.MatchString(zone.name) {
		return err
	}

	for _, use := range uses {
		stmt := b.user.parsed[use.statement]
		param := stmt.At(use.token).Text
		if !clockChangesZone {
			// The server reads the origin when the statement is prepared, in UTC, but runs it in the database's zone.
			if _, step, found := stmt.FindRoundedCopy(use.token); found && zone.isAlignedTo(step) {
				continue
			}
			return usersql.InStatement(use.statement, fmt.Errorf("%s %w without a zone, because the origin of date_bin "+
				"has none: name the zone that you mean, %s", param, errUnusable, showNamedZone(stmt, param, zone)))
		}

		isHarmless, err := b.roundsAsInUTC(ctx, tx, stmt, use.token, zone)
		if err != nil {
			return err
		}
		if isHarmless {
			continue
		}
		return usersql.InStatement(use.statement, fmt.Errorf("%s %w without a zone, because %w, "+
			"and so truncates or formats it in the database's time zone instead of UTC: name the zone that you mean, %s",
			param, errUnusable, sqlerr.ErrReadsClock, showNamedZone(stmt, param, zone)))
	}
	return nil
}

// showNamedZone gives examples of naming a zone. The result of AT TIME ZONE has no zone, so a timestamptz column would
// read it in the session's. Conversely, a date or timestamp column would convert an instant in that zone.
func showNamedZone(stmt *usersql.Statement, param string, zone localZone) string {
	wallTime := fmt.Sprintf("as in (%s AT TIME ZONE '%s')", param, zone.name)
	var instant string
	switch {
	case stmt.Has("DATE_TRUNC"):
		instant = fmt.Sprintf("date_trunc('day', %s, '%s')", param, zone.name)
	case stmt.Has("DATE_BIN"):
		instant = fmt.Sprintf("date_bin('1 day', %s, '2000-01-01 00:00 %s')", param, zone.name)
	default:
		return wallTime
	}
	return "as in " + instant + " for a timestamptz column, or " + wallTime + " for any other"
}

// roundsAsInUTC reports whether the parameter at a token is only rounded, to the same instant as in UTC, and then stored
// as an instant. That holds for hours in New York, but not in India.
func (b *postgresBinding) roundsAsInUTC(
	ctx context.Context, tx Queryer, stmt *usersql.Statement, token int, zone localZone,
) (bool, error) {
	copied, step, found := stmt.FindRoundedCopy(token)
	if !found || !zone.isAlignedTo(step) {
		return false, nil
	}
	info, column, err := b.user.db.readAssignedColumn(ctx, tx, copied)
	if column == nil {
		return false, err
	}
	param := b.user.params[stmt.At(token).Param]
	return column.enforced.hasDate() && info.server.buildCodec(info, param, column, false).storesInstants, nil
}

// isAlignedTo reports whether the zone's offsets in winter and summer are multiples of step.
func (z localZone) isAlignedTo(step time.Duration) bool {
	location, err := value.LoadZone(z.name)
	if err != nil {
		return time.Minute%step == 0
	}
	for _, month := range []time.Month{time.January, time.July} {
		_, seconds := time.Date(time.Now().Year(), month, 1, 0, 0, 0, 0, location).Zone()
		if time.Duration(seconds)*time.Second%step != 0 {
			return false
		}
	}
	return true
}

// A parameterUse is the position of a parameter in a mapping's statements.
type parameterUse struct{ statement, token int }

// findZoneDependence returns the uses of parameters whose results may depend on the session's time zone.
func (b *postgresBinding) findZoneDependence() (uses []parameterUse) {
	for i, stmt := range b.user.parsed {
		casts := b.casts[i]
		for position, token := range stmt.Tokens {
			if token.Kind != usersql.Param {
				continue
			}
			cast := casts[0]
			casts = casts[1:]
			isTime := b.user.params[token.Param].Type.Kind == value.Timestamp && cast != "::timestamp"
			if isTime && stmt.DependsOnZone(position, cast != noCast) {
				uses = append(uses, parameterUse{statement: i, token: position})
			}
		}
	}
	return uses
}

// mayLackOffsets reports whether any of the mapping's columns has AssumesUTC.
func (t *Table) mayLackOffsets() bool {
	return slices.ContainsFunc(slices.Concat(t.Key, t.Columns), func(c Column) bool { return c.AssumesUTC })
}
