package flushstate

import (
	"cmp"
	"fmt"
	"time"
)

// A RedisPosition is a point in the history of one Redis server. Its times are in microseconds, by that server's clock.
// A worker advances it after reading values, and commits it with their rows.
type RedisPosition struct {
	Epoch int64 // of the worker, so that a former one can't catch up with its successor
	At    int64

	// Floor is the time of an earlier position, about FailoverLoss before this one. A server that lacks even that position
	// has lost more than a failover explains. NextFloor becomes the Floor once it is old enough.
	Floor, NextFloor int64

	Stream string // the beginning of the server's replication ID; "" if the server does not tell
}

// FailoverLoss is the window of writes that an ordinary failover may lose. Positions track it only approximately, so a loss
// of up to three times as much can also count as a failover. See the example at RedisPosition.Then.
const FailoverLoss = 30 * time.Second

// powerCutLoss is the window of writes that a power loss can cost with appendfsync everysec, plus a margin.
const powerCutLoss = 5 * time.Second

// StreamLength is how many characters of a replication ID a position keeps.
const StreamLength = 12

// ParsePosition parses "EPOCH AT FLOOR NEXT_FLOOR STREAM", as written by RedisPosition.String. Missing fields are zero.
func ParsePosition(text string) (p RedisPosition) {
	_, _ = fmt.Sscan(text, &p.Epoch, &p.At, &p.Floor, &p.NextFloor, &p.Stream) // Redis keeps only the first two
	return p
}

func (p RedisPosition) String() string {
	return fmt.Sprint(p.Epoch, p.At, p.Floor, p.NextFloor) + " " + p.Stream
}

// IsBehind reports whether p comes before another position.
func (p RedisPosition) IsBehind(other RedisPosition) bool {
	return cmp.Or(cmp.Compare(p.Epoch, other.Epoch), cmp.Compare(p.At, other.At)) < 0
}

// Then returns next, the position that follows p, with Floor and NextFloor filled in. For example, in seconds:
//
//	At   Floor  NextFloor
//	100  10     100        after an idle time since 10
//	130  10     100        the same window
//	160  100    160        the window is full
//	190  100    160        the same window; Floor is now three times FailoverLoss before At
func (p RedisPosition) Then(next RedisPosition) RedisPosition {
	switch window := FailoverLoss.Microseconds(); {
	case next.At-p.At > window: // after an idle time
		next.Floor = p.At
		next.NextFloor = next.At
	case next.At-p.NextFloor > window: // the window that began at NextFloor is full
		next.Floor = p.NextFloor
		next.NextFloor = next.At
	default: // the same window
		next.Floor = p.Floor
		next.NextFloor = p.NextFloor
	}

	return next
}

// A Server is a Redis server's history, according to INFO. Fields that the server doesn't report are zero.
type Server struct {
	Eviction
	RunID            string
	StartedBy        int64  // it has started before this time, in microseconds
	WasReplica       bool   // since its start
	StartedFromAOF   bool   // it has started from an append-only file
	HasLoadedNothing bool   // since its start, from a file or from another server; Redis before 7 does not tell
	Stream           string // see Position
	FormerStream     string // the replication ID of the primary whose place it has taken
	RefusedResyncs   int64  // how often a replica couldn't continue from its own replication offset
}

// ServerSections are the sections of INFO that ParseServer needs.
var ServerSections = []string{"server", "persistence", "replication", "stats", "memory", "commandstats"}

// ParseServer reads the reply of INFO. now is the time, in microseconds, for a server that does not name its own.
func ParseServer(info string, now int64) Server {
	fields := ParseInfo(info)
	shorten := func(id string) string { return id[:min(len(id), StreamLength)] }
	s := Server{
		Eviction:       ParseEviction(info),
		RunID:          fields["run_id"],
		WasReplica:     parseInt(fields["total_net_repl_input_bytes"]) > 0,
		Stream:         shorten(fields["master_replid"]),
		FormerStream:   shorten(fields["master_replid2"]),
		RefusedResyncs: parseInt(fields["sync_partial_err"]),
	}
	// Enabling the append-only file after starting from a snapshot triggers a rewrite.
	rewritten := cmp.Or(fields["aof_last_rewrite_time_sec"], "-1") != "-1"
	rewriting := fields["aof_rewrite_in_progress"] == "1" || fields["aof_rewrite_scheduled"] == "1"
	s.StartedFromAOF = fields["aof_enabled"] == "1" && !rewritten && !rewriting

	// The key counts don't include commands replayed from an append-only file.
	loadedNoKeys := fields["rdb_last_load_keys_loaded"] == "0" && fields["rdb_last_load_keys_expired"] == "0"
	replayedNothing := fields["aof_enabled"] == "0" || (s.StartedFromAOF && fields["aof_base_size"] == "0")
	s.HasLoadedNothing = loadedNoKeys && replayedNothing && !s.WasReplica
	if uptime := fields["uptime_in_seconds"]; uptime != "" {
		now = cmp.Or(parseInt(fields["server_time_usec"]), now)
		s.StartedBy = (now/1e6 - parseInt(uptime) + 1) * 1e6 // the server counts whole seconds
	}

	return s
}

// HasLostOnlyLastWrites reports whether the server lacks only the last seconds before the expected position, and nothing
// newer can be had: it is a promoted replica of the same primary, or it has started from its append-only file. A server
// that has started from a snapshot can have the ID of its former stream too, so its age counts as well.
func (s Server) HasLostOnlyLastWrites(found, expected RedisPosition) bool {
	hasRestartedFromDisk := !s.WasReplica && s.StartedBy > expected.At
	switch {
	case found.At < expected.Floor:
		return false
	case hasRestartedFromDisk:
		return s.StartedFromAOF && fitsPowerCut(found, expected)
	}

	isStreamUnknown := s.FormerStream == "" || expected.Stream == ""
	return isStreamUnknown || s.FormerStream == expected.Stream
}

// fitsPowerCut reports whether the loss of the last powerCutLoss can explain that a server has only the position found. This
// is stricter than the Floor, because a restored snapshot can become an append-only file too.
//
// Positions stand still while the job is idle, so the loss of one write can set a server back by a whole idle time. After a
// long one, Then sets NextFloor to At. So if NextFloor is among the lost seconds, any distance is plausible. An idle time of up
// to FailoverLoss leaves no such trace, and is always allowed for. If the expected At is 190 s and its NextFloor 160 s, a
// server at 160 s fits, and one at 130 s does not.
func fitsPowerCut(found, expected RedisPosition) bool {
	mayFollowIdleTime := expected.At-expected.NextFloor <= powerCutLoss.Microseconds()
	return mayFollowIdleTime || expected.At-found.At <= (FailoverLoss+powerCutLoss).Microseconds()
}

// MayHaveRestartedSince reports whether the server can have lost its memory after a time, in microseconds.
func (s Server) MayHaveRestartedSince(at int64) bool { return s.StartedBy == 0 || s.StartedBy > at }
