package dialect

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A localZone is the time zone in which the application's statements run. The flush writes in it too, so that
// defaults and triggers read the same clock for both. The zero value is UTC.
type localZone struct {
	name   string
	offset time.Duration // MySQL: how far the zone is ahead of UTC now
}

// readZone asks for the database's own zone. On PostgreSQL, q is a transaction.
func (db *DB) readZone(ctx context.Context, q Queryer, session mysqlSession) (zone localZone, err error) {
	switch db.server.(type) {
	case postgres: // NULL stands for the default
		err = query(ctx, q, func(rows *sql.Rows) error { return rows.Scan(&zone.name, new(string)) },
			"SELECT set_config('TimeZone', NULL, true), set_config('TimeZone', 'UTC', true)")
	case mysql:
		setting := "@@global.time_zone"
		if session.otherZone {
			setting = "@@time_zone"
		}
		var system sql.NullString
		var minutes sql.NullInt64
		err = query(ctx, q, func(rows *sql.Rows) error { return rows.Scan(&zone.name, &system, &minutes) },
			"SELECT "+setting+", @@system_time_zone, TIMESTAMPDIFF(MINUTE, UTC_TIMESTAMP(), CONVERT_TZ(UTC_TIMESTAMP(), '+00:00', "+setting+")) LIMIT 1")
		if zone.name == "SYSTEM" && system.String == "UTC" {
			return localZone{}, err
		}
		zone.offset = time.Duration(minutes.Int64) * time.Minute
	}
	if slices.Contains([]string{"UTC", "Etc/UTC", "GMT", "+00:00"}, zone.name) {
		return localZone{}, err
	}
	return zone, err
}

// maxOffset is the largest offset that MariaDB takes for a zone.
const maxOffset = 13 * time.Hour

// chooseZone returns the zone for the writes of a plan. It is UTC if another one would change a mapped value.
func (db *DB) chooseZone(p *plan, f *found) localZone {
	zone := f.zone
	for i, c := range p.columns {
		switch has := f.column(db.server, c.Name); {
		case has == nil || zone.name == "":
		case db.server == (postgres{}) && !p.fits[i].utc && isConvertedInZone(c.Type.Kind, has):
			return localZone{}
		case !p.fits[i].zoned:
		case c.Type.Kind != value.Timestamp || zone.offset > maxOffset:
			return localZone{}
		default: // unlike a named zone, an offset has no hour that comes twice
			zone.name = time.Time{}.In(time.FixedZone("", int(zone.offset.Seconds()))).Format("-07:00")
		}
	}
	return zone
}

// isConvertedInZone reports whether PostgreSQL may use the session's zone to convert a value for its column.
func isConvertedInZone(kind value.Kind, c *foundColumn) bool {
	if kind == value.Timestamp {
		return c.base != "timestamp with time zone"
	}
	return strings.Contains(c.base, "with time zone") || strings.HasPrefix(c.base, "tstz") || c.category == "C"
}

// writeWithPlan is withPlan in the plan's zone. MySQL and MariaDB get that with each statement instead.
func (db *DB) writeWithPlan(ctx context.Context, tx *sql.Tx, t *Table, action string, write func(p *plan) error) error {
	return db.withPlan(ctx, tx, t, action, func(_ Queryer, p *plan) error {
		if p.zone.name == "" || db.server != (postgres{}) {
			return write(p)
		}
		if _, err := tx.ExecContext(ctx, "SET LOCAL TimeZone TO DEFAULT"); err != nil {
			return err
		}
		failure := write(p)
		if failure == nil || errors.Is(failure, ErrSkipped) { // the transaction goes on
			if err := db.ApplySettings(ctx, tx); err != nil {
				return err
			}
		}
		return failure
	})
}

// arrangeWritten is arrange for a statement that runs in the plan's zone, in which a TIMESTAMP reads its values.
func (s mysql) arrangeWritten(p *plan, args []any, row []any) []any {
	start := len(args)
	args = s.arrange(p, args, row)
	for i := 0; i < len(row) && p.zone.offset != 0; i++ {
		if at, is := row[i].(time.Time); is && p.fits[i].zoned {
			args[start+i] = s.argument(at.Add(p.zone.offset))
		}
	}
	return args
}
