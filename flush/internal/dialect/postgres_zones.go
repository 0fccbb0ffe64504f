package dialect

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
)

// This file rejects custom SQL whose times would depend on a guess about the zone.

// requireStoredIn asks for the zone of each parameter of statement i that the server reads as a time without one.
func (b *postgresBinding) requireStoredIn(ctx context.Context, tx preparer, i int, text string) error {
	stmt := b.user.parsed[i]
	if !b.user.usesUTCByDefault(stmt) {
		return nil
	}
	zone, err := b.readZone(ctx, tx)
	if err != nil || utcName.MatchString(zone.name) {
		return err
	}

	text = b.tag.appendTo(text)
	prepared, err := tx.PrepareContext(ctx, text)
	if err != nil {
		return err
	}
	defer func() { _ = prepared.Close() }()

	const zonelessPositions = "SELECT p.n - 1 FROM pg_prepared_statements, unnest(parameter_types) WITH ORDINALITY AS p(type, n) " +
		"WHERE statement = $1::text AND p.type = 'timestamp'::regtype"
	positions, err := queryColumn[int](ctx, tx, zonelessPositions, text)
	if err != nil {
		return err
	}
	zoneless := lists.Map(positions, func(n int) int { return stmt.Params[n] })
	for position, token := range stmt.Tokens {
		if token.Kind == usersql.Param && stmt.DependsOnZone(position, false) {
			// StoredIn would also shift the value that the statement truncates or formats.
			zoneless = slices.DeleteFunc(zoneless, func(param int) bool { return param == token.Param })
		}
	}
	return b.user.askForStoredIn(zoneless, zone)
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
		for n, position := range stmt.ParamTokens() {
			cast := b.casts[i][n]
			isTime := b.user.params[stmt.Params[n]].Type.Kind == value.Timestamp && cast != "::timestamp"
			if isTime && stmt.DependsOnZone(position, cast != noCast) {
				uses = append(uses, parameterUse{statement: i, token: position})
			}
		}
	}
	return uses
}
