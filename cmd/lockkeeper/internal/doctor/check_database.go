package doctor

import (
	"errors"
	"regexp"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/store"
)

func checkDatabase(f *Facts) []Finding {
	d := f.Database
	switch {
	case d == nil:
		return nil
	case d.Open != nil:
		return bad(Serious, strings.TrimPrefix(oneLine(d.Open), "database "), "no change reaches it", "")
	case d.Network != "":
		return bad(Serious, d.Name+" is on a network file system ("+d.Network+")",
			"SQLite can't lock a file there: two machines that write to it destroy it", "put it on a local disk; for several machines use PostgreSQL or MariaDB")
	case d.Other != "":
		return bad(Serious, "the job was flushed into another database before, "+d.Other,
			"no worker writes to this one: its URL may be wrong", "correct the database in the file; or, if this is the job's new database, run flush run --adopt-database once")
	case d.DataLost:
		fix, command := "see what a load would do; flush status lists the ways on, and what each discards", d.Load
		if d.AcceptEmpty != "" {
			fix, command = "go on with the entries that Redis has", d.AcceptEmpty
		}
		return bad(Serious, "the job was flushed into this database, but Redis has lost its data", "the job has halted: it changes no row until you decide",
			"if --redis and --prefix are right, "+fix, command)
	case d.AcceptRestored != "":
		return bad(Serious, "Redis or the database has gone back in time", "the job has halted: it takes nothing until you decide",
			"flush status says how much is lost; to accept that some entries are written twice or stay lost, go on", d.AcceptRestored)
	}
	if d.Version == "" {
		return fine("%s answers", d.Name)
	}
	return fine("%s at %s", d.Version, d.Name)
}

// createStatement matches the end of an error about a missing table. The statement would not survive the wrapping of
// a finding's lines, and flush migrate runs or prints it.
var createStatement = regexp.MustCompile(`(?s); create it with\n.*?;(\n|$)`)

func withoutStatements(err error) string {
	return oneLine(errors.New(createStatement.ReplaceAllString(err.Error(), "$1")))
}

func checkTables(f *Facts) []Finding {
	d := f.Database
	switch {
	case d == nil || d.Open != nil:
		return nil
	case d.Fence != nil && f.Takes:
		return bad(Serious, withoutStatements(d.Fence), "no worker writes to the database unless it can use lockkeeper_fence, lockkeeper_taken and lockkeeper_parked",
			"make the tables, and grant the rights", d.Migrate)
	case d.Fence != nil:
		return bad(Serious, oneLine(d.Fence), "without the table lockkeeper_fence, no worker writes to the database", "make the table", d.Migrate)
	case d.Tables != nil:
		return bad(Serious, withoutStatements(d.Tables), "the mapping is paused, and its changes wait on Redis", "make the missing tables, and correct the others by hand", d.Migrate)
	}
	return fine("all tables fit their mappings")
}

func checkSessions(f *Facts) []Finding {
	d := f.Database
	switch {
	case d == nil || d.Open != nil:
		return nil
	case d.Settings.Dropped != nil:
		return bad(Warning, "settings of PGOPTIONS do not reach the database: "+strings.Join(d.Settings.Dropped, ", "),
			"the worker may see other tables or rows than you expect", "connect without the pooler, or give the flush a role of its own, and set them for that with ALTER ROLE")
	case d.Settings.IdleForever:
		return bad(Warning, "the database never ends an idle transaction (idle_in_transaction_session_timeout 0)",
			"a worker that stops in the middle of a transaction keeps its rows locked, and the next worker waits for them",
			"give the flush a role of its own, and set the limits for that: they apply to every new session of the role, also to those of an application", store.LimitsForRole(d.User)...)
	case d.Settings.HidesIdleLimit:
		return bad(Note, "the database does not say whether it ends an idle transaction",
			"if it does not, a worker that stops in the middle of one keeps its rows locked", "see the settings of the service")
	}
	return fine("the database ends idle transactions")
}

func checkCommits(f *Facts) []Finding {
	d := f.Database
	switch {
	case d == nil || d.Open != nil:
		return nil
	case len(d.Settings.Loose) == 0 && len(d.Settings.Hidden) > 0:
		return bad(Note, "the database does not say whether it has each commit on its disk ("+strings.Join(d.Settings.Hidden, ", ")+")",
			"if it loses commits in a crash, Redis has forgotten those changes", "see the settings of the service")
	case len(d.Settings.Loose) == 0:
		return fine("the database has each commit of the flush on its disk")
	}
	var now, safe []string
	for _, setting := range d.Settings.Loose {
		now = append(now, setting.Now)
		safe = append(safe, setting.Safe)
	}
	return bad(Warning, "the database can lose commits in a crash ("+strings.Join(now, ", ")+")",
		"Redis has forgotten those changes by then: rows stay old, and taken entries are lost", "set "+strings.Join(safe, " and ")+" in the server's configuration")
}
