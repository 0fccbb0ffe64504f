package dialect

import (
	"context"
	"fmt"
	"strconv"
)

// readLocation identifies the server by its system identifier and timeline. A replica shares the identifier, and
// starts a new timeline when promoted:
// https://www.postgresql.org/docs/current/continuous-archiving.html#BACKUP-TIMELINES
//
// Neither is read on Aurora, during recovery, or if the user may not call pg_control_system and pg_current_wal_lsn,
// as on some managed services. The server is then identified by its start time and port.
func (postgres) readLocation(ctx context.Context, q Queryer, _ string) (location Location, err error) {
	const basics = `SELECT current_database(), has_table_privilege('pg_catalog.pg_database', 'SELECT'),
  current_setting('port'), extract(epoch FROM pg_postmaster_start_time())::text,
  coalesce((SELECT relnamespace::regnamespace::text FROM pg_class WHERE oid = to_regclass('lockkeeper_fence')), ''),
  (SELECT count(*) = 2 FROM pg_proc WHERE proname IN ('pg_control_system', 'pg_current_wal_lsn') AND has_function_privilege(oid, 'EXECUTE'))
    AND NOT pg_is_in_recovery() AND to_regproc('aurora_version') IS NULL`
	var port, started, system, walFile string
	var canReadID, canReadTimeline bool
	err = query(ctx, q, scanInto(&location.Name, &canReadID, &port, &started, &location.Schema, &canReadTimeline), basics)
	if err != nil {
		return location, err
	}
	if canReadID { // a shared server may hide the list of its databases; then a new name counts as another database
		err = query(ctx, q, scanInto(&location.ID), "SELECT oid::text FROM pg_catalog.pg_database WHERE datname = current_database()")
		if err != nil {
			return location, err
		}
	}
	location.Instance = started + ":" + port
	location.Server = location.Instance
	if !canReadTimeline {
		return location, nil
	}
	err = query(ctx, q, scanInto(&system, &walFile), "SELECT system_identifier::text, pg_walfile_name(pg_current_wal_lsn()) FROM pg_control_system()")
	if err != nil {
		return location, ctx.Err() // the timeline is optional, so only cancellation is an error
	}
	location.Lineage, location.Ancestors = timelineLineage(system, walFile)
	location.Server = location.Lineage + ":" + port
	return location, nil
}

// timelineLineage names the timeline of a WAL file, and the most recent timelines that precede it.
func timelineLineage(system, walFile string) (lineage string, ancestors []string) {
	const timelineDigits = 8 // at the start of a WAL file's name
	timeline, _ := strconv.ParseInt(walFile[:min(timelineDigits, len(walFile))], 16, 64)
	lineage = fmt.Sprint(system, "/", timeline)
	const longestChain = 16 // each promotion starts a timeline, so this covers the last 16 failovers
	for earlier := max(1, timeline-longestChain); earlier < timeline; earlier++ {
		ancestors = append(ancestors, fmt.Sprint(system, "/", earlier))
	}
	return lineage, ancestors
}
