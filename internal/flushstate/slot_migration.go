package flushstate

import "strings"

// Migrations holds a primary's key migration counters. Two equal values come from the same process, with no keys moved in
// between. The zero value means that the server doesn't report them.
type Migrations struct {
	RunID   string
	Calls   string // the counts of the commands that move keys
	HasSent bool   // it has sent keys with MIGRATE, so one of its slots may be half moved
}

// migrationCommands move keys. The last one belongs to the atomic slot migration of Redis 8.4 and Valkey 9.
var migrationCommands = []string{"migrate", "restore-asking", "cluster|syncslots"}

// ParseMigrations reads the replies of INFO server and commandstats.
func ParseMigrations(info string) Migrations {
	fields := ParseInfo(info)
	m := Migrations{RunID: fields["run_id"], HasSent: fields["cmdstat_migrate"] != ""}
	for _, command := range migrationCommands {
		calls, _, _ := strings.Cut(fields["cmdstat_"+command], ",")
		if calls != "" {
			m.Calls += command + " " + calls + " "
		}
	}

	return m
}
