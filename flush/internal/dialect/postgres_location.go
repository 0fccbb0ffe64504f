package dialect

import (
	"context"
	"fmt"
	"strconv"
)

// readLocation identifies the database and its server, so that the worker can tell a failover from a different
// database.
//
// The best identity for a server is its system identifier and timeline. A replica shares the identifier, and starts a
// new timeline when promoted: https://www.postgresql.org/docs/current/continuous-archiving.html#BACKUP-TIMELINES
// If those can't be read, the server is identified by its start time and port.
func (postgres) readLocation(ctx context.Context, q Queryer, _ string) (Location, error) {
	var (
		location                   Location
		port, startTime            string
		canReadID, canReadTimeline bool
	)
	scan := scanInto(&location.Name, &canReadID, &port, &startTime, &location.Schema, &canReadTimeline)
	if err := query(ctx, q, scan, postgresLocationQuery); err != nil {
		return location, err
	}

	// The ID survives a rename of the database. A shared server may hide it, and a renamed database then counts as
	// a different one.
	if canReadID {
		const text = "SELECT oid::text FROM pg_catalog.pg_database WHERE datname = current_database()"
		if err := query(ctx, q, scanInto(&location.ID), text); err != nil {
			return location, err
		}
	}

	location.Instance = startTime + ":" + port
	location.Server = location.Instance
	if !canReadTimeline {
		return location, nil
	}

	timeline, err := readWALTimeline(ctx, q)
	if err != nil {
		// The timeline is optional, so only cancellation is an error.
		return location, ctx.Err()
	}
	location.Lineage = timeline.name()
	location.Ancestors = timeline.ancestorNames()
	location.Server = location.Lineage + ":" + port
	return location, nil
}

// postgresLocationQuery selects the facts that need no privileges, and tests which others can be read.
const postgresLocationQuery = "SELECT current_database(), " +
	"has_table_privilege('pg_catalog.pg_database', 'SELECT'),\n" + // canReadID
	"  current_setting('port'), extract(epoch FROM pg_postmaster_start_time())::text,\n" +
	// The schema is the one that contains lockkeeper_fence.
	"  coalesce((SELECT relnamespace::regnamespace::text FROM pg_class " +
	"WHERE oid = to_regclass('lockkeeper_fence')), ''),\n" +
	// canReadTimeline is false if the user may not call both of these functions, as on some managed services.
	// It is also false during recovery, and on Aurora.
	"  (SELECT count(*) = 2 FROM pg_proc WHERE proname IN ('pg_control_system', 'pg_current_wal_lsn') " +
	"AND has_function_privilege(oid, 'EXECUTE'))\n" +
	"    AND NOT pg_is_in_recovery() AND to_regproc('aurora_version') IS NULL"

// A walTimeline is the part of a PostgreSQL system's history that lies between two promotions.
type walTimeline struct {
	systemID string
	number   int64 // starts at 1
}

func readWALTimeline(ctx context.Context, q Queryer) (walTimeline, error) {
	const text = "SELECT system_identifier::text, pg_walfile_name(pg_current_wal_lsn()) FROM pg_control_system()"
	var systemID, walFile string
	if err := query(ctx, q, scanInto(&systemID, &walFile), text); err != nil {
		return walTimeline{}, err
	}

	// A WAL file's name starts with its timeline in hexadecimal: 00000002000000000000001A is on timeline 2.
	const timelineDigits = 8
	digits := walFile[:min(timelineDigits, len(walFile))]
	number, _ := strconv.ParseInt(digits, 16, 64)
	return walTimeline{systemID: systemID, number: number}, nil
}

func (t walTimeline) name() string { return fmt.Sprint(t.systemID, "/", t.number) }

// ancestorNames names the most recent timelines that precede t.
func (t walTimeline) ancestorNames() []string {
	const longestChain = 16 // each promotion starts a timeline, so this covers the last 16 failovers
	var names []string
	for number := max(1, t.number-longestChain); number < t.number; number++ {
		ancestor := walTimeline{systemID: t.systemID, number: number}
		names = append(names, ancestor.name())
	}
	return names
}
