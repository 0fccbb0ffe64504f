package flushcmd

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

const (
	localAudit = "CREATE TABLE audit (id SERIAL, kind varchar(9), created_at timestamp NOT NULL)"
	zonedAudit = "CREATE TABLE audit (id SERIAL, kind varchar(9), created_at timestamptz NOT NULL)"
	auditQueue = "audit --table audit --as queue"
)

func kindsCreated(condition string) string {
	return "SELECT kind FROM audit WHERE created_at " + condition
}

func TestInitAsksForTimeZonesOnPostgreSQL(t *testing.T) {
	testcost.Long(t, "init on a database in local time")
	t.Parallel()
	for _, l := range []layout{
		{name: "a column without a zone", tables: localAudit, keys: "XADD audit 1-1 kind a created_at 2026-01-01T00:00:00Z",
			args: auditQueue, answers: []string{"Asia/Tokyo"}, query: kindsCreated("= '2026-01-01 09:00'"), wantRows: "a"},
		{name: "a field of another name", tables: localAudit, keys: "XADD audit 1-1 kind a ts 1767225600",
			args: auditQueue, answers: []string{deleteLine, "field: ts", "UTC"},
			query: kindsCreated("= '2026-01-01 00:00'"), wantRows: "a"},
		{name: "a column to choose", tables: "CREATE TABLE audit (id SERIAL, kind varchar(9), created_at timestamp)",
			keys: "XADD audit 1-1 kind a ts 1767225600", args: auditQueue, answers: []string{"created_at", "Asia/Tokyo"},
			query: kindsCreated("= '2026-01-01 09:00'"), wantRows: "a"},
		{name: "the time of the flush", tables: localAudit, keys: "XADD audit 1-1 kind a",
			args: auditQueue, answers: []string{"default: now", "Asia/Tokyo"},
			query: kindsCreated("> now() AT TIME ZONE 'Asia/Tokyo' - interval '1 hour'"), wantRows: "a"},
		{name: "an hour in the key", tables: "CREATE TABLE hourly (starts timestamp PRIMARY KEY, calls integer)",
			keys: "SET calls:2026030114 9", args: "calls:{starts} --table hourly --as increments",
			answers: []string{"upsert", "Asia/Tokyo"},
			query:   "SELECT calls FROM hourly WHERE starts = '2026-03-01 14:00'", wantRows: "9"},
		{name: "a time without an offset", tables: zonedAudit, keys: "XADD audit 1-1 kind a created_at 2026-01-01T09:00:00",
			args: auditQueue, answers: []string{"Asia/Tokyo"}, query: kindsCreated("= '2026-01-01 00:00Z'"), wantRows: "a"},
		{name: "a time without an offset for a new table", keys: "XADD audit 1-1 kind a created_at 2026-01-01T09:00:00",
			args: auditQueue, answers: []string{"Asia/Tokyo"}, query: kindsCreated("= '2026-01-01 00:00Z'"), wantRows: "a"},
		{name: "nothing to ask", tables: zonedAudit, keys: "XADD audit 1-1 kind a created_at 2026-01-01T01:00:00+01:00",
			args: auditQueue, query: kindsCreated("= '2026-01-01 00:00Z'"), wantRows: "a"},
	} {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			database := storetest.NewDatabase(t, "PostgreSQL")
			db := database.Open(t)
			name := storetest.QueryValue[string](t, db, "SELECT current_database()")
			storetest.Exec(t, db, "ALTER DATABASE "+name+" SET timezone = 'Asia/Tokyo'")
			l.run(t, database)
		})
	}
}

func TestInitAsksForTimeZonesOnMariaDB(t *testing.T) {
	testcost.Long(t, "the tests that need a server of their own")
	t.Parallel()
	server := sqltest.Start(t, sqltest.MariaDB, sqltest.Args("--default-time-zone=+09:00"))
	for _, l := range []layout{
		{name: "an existing table", tables: localAudit},
		{name: "a new table"},
	} {
		t.Run(l.name, func(t *testing.T) {
			l.keys = "XADD audit 1-1 kind a created_at 2026-01-01T00:00:00Z"
			l.args = auditQueue
			l.answers = []string{"UTC"}
			l.query = kindsCreated("= '2026-01-01 00:00'")
			l.wantRows = "a"
			l.run(t, storetest.Database{Kind: sqlfence.MariaDB, URL: server.NewDatabase(t)})
		})
	}
}
