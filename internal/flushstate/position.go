package flushstate

import (
	"cmp"
	"fmt"
	"time"
)

// A flush moves a position on Redis after it has read values, and commits that position together with their rows. So if
// Redis has an earlier position than the database, it has lost writes that the rows have.

// A Position is a point in the history of one Redis server. Its times are in microseconds, by the clock of that server.
type Position struct {
	Epoch int64 // of the worker, so that a former one can't catch up with its successor
	At    int64

	// Floor is the time of an earlier position, about FailoverLoss before this one. A server that lacks even that position
	// has lost more than a failover explains. NextFloor becomes the Floor once it is old enough.
	Floor, NextFloor int64

	Stream string // the beginning of the server's replication ID; "" if the server does not tell
}

// FailoverLoss is the time whose writes an ordinary failover may lose. Positions keep it only roughly: a loss of up to
// three times as much can pass too.
const FailoverLoss = 30 * time.Second

// powerCutLoss is the time whose writes an append-only file with appendfsync everysec may lack, with a margin.
const powerCutLoss = 5 * time.Second

// StreamLength is how many characters of a replication ID a position keeps.
const StreamLength = 12

// ParsePosition is the reverse of Position.String. Missing fields are zero.
func ParsePosition(text string) (p Position) {
	_, _ = fmt.Sscan(text, &p.Epoch, &p.At, &p.Floor, &p.NextFloor, &p.Stream) // Redis keeps only the first two
	return p
}

func (p Position) String() string {
	return fmt.Sprint(p.Epoch, p.At, p.Floor, p.NextFloor) + " " + p.Stream
}

// IsBehind reports whether p comes before another position.
func (p Position) IsBehind(other Position) bool {
	return cmp.Or(cmp.Compare(p.Epoch, other.Epoch), cmp.Compare(p.At, other.At)) < 0
}

// Then returns next, the position that follows p, with Floor and NextFloor filled in.
func (p Position) Then(next Position) Position {
	switch window := FailoverLoss.Microseconds(); {
	case next.At-p.At > window:
		next.Floor, next.NextFloor = p.At, next.At
	case next.At-p.NextFloor > window:
		next.Floor, next.NextFloor = p.NextFloor, next.At
	default:
		next.Floor, next.NextFloor = p.Floor, p.NextFloor
	}
	return next
}

// A Server is what a Redis server says about its past. A text is "" and a time 0 if it does not tell.
type Server struct {
	Eviction
	RunID            string
	StartedBy        int64  // it has started before this time, in microseconds
	WasReplica       bool   // since its start
	HasAOF           bool   // it has started from an append-only file
	HasLoadedNothing bool   // since its start, from a file or from another server; Redis before 7 does not tell
	Stream           string // see Position
	FormerStream     string // the replication ID of the primary whose place it has taken
}

// ServerSections are the sections of INFO that ParseServer needs.
var ServerSections = []string{"server", "persistence", "replication", "stats", "memory", "commandstats"}

// ParseServer reads the reply of INFO. now is the time, in microseconds, for a server that does not name its own.
func ParseServer(info string, now int64) Server {
	fields := ParseInfo(info)
	shorten := func(id string) string { return id[:min(len(id), StreamLength)] }
	s := Server{
		Eviction: ParseEviction(info), RunID: fields["run_id"], WasReplica: parseInt(fields["total_net_repl_input_bytes"]) > 0,
		Stream: shorten(fields["master_replid"]), FormerStream: shorten(fields["master_replid2"]),
	}
	// A server that has started from a snapshot writes its file anew when an operator turns that on.
	isRewritten := cmp.Or(fields["aof_last_rewrite_time_sec"], "-1") != "-1" || fields["aof_rewrite_in_progress"] == "1" || fields["aof_rewrite_scheduled"] == "1"
	s.HasAOF = fields["aof_enabled"] == "1" && !isRewritten
	// The counts of keys leave out the commands of an append-only file, so the server must have found none.
	hasNoCommands := fields["aof_enabled"] == "0" || (s.HasAOF && fields["aof_base_size"] == "0")
	s.HasLoadedNothing = fields["rdb_last_load_keys_loaded"] == "0" && fields["rdb_last_load_keys_expired"] == "0" && hasNoCommands && !s.WasReplica
	if uptime := fields["uptime_in_seconds"]; uptime != "" {
		now = cmp.Or(parseInt(fields["server_time_usec"]), now)
		s.StartedBy = (now/1e6 - parseInt(uptime) + 1) * 1e6 // the server counts whole seconds
	}
	return s
}

// HasLostLastWrites reports whether the server lacks only the last seconds before the expected position, and nothing
// newer can be had: it is a promoted replica of the same primary, or it has started from its append-only file. A server
// that has started from a snapshot can have the ID of its former stream too, so its age counts as well.
func (s Server) HasLostLastWrites(found, expected Position) bool {
	hasRestartedFromDisk := !s.WasReplica && s.StartedBy > expected.At
	switch {
	case found.At < expected.Floor:
		return false
	case hasRestartedFromDisk:
		// A restored snapshot can become such a file, so the limit is tighter. An idle time of up to FailoverLoss leaves no trace in the floors.
		mayFollowIdleTime := expected.At-expected.NextFloor <= powerCutLoss.Microseconds()
		return s.HasAOF && (mayFollowIdleTime || expected.At-found.At <= (FailoverLoss+powerCutLoss).Microseconds())
	}
	isStreamUnknown := s.FormerStream == "" || expected.Stream == ""
	return isStreamUnknown || s.FormerStream == expected.Stream
}

// MayHaveRestartedSince reports whether the server can have lost its memory after a time, in microseconds.
func (s Server) MayHaveRestartedSince(at int64) bool { return s.StartedBy == 0 || s.StartedBy > at }
