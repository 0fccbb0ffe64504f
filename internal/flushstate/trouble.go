package flushstate

// Trouble is the last error that a worker reported. Reports are stored in Redis and read by other releases, so the
// values in this file must not change.

// The sources of a worker's trouble.
const (
	TroubleOfRedis         = "redis"
	TroubleOfDatabase      = "database"
	TroubleOfOtherDatabase = "other_database"
	TroubleOfDroppedTables = "dropped_tables"
	TroubleOfRemadeTables  = "remade_tables"
)

const steppedDownTrouble = "flush: asked to step down" // the text of flush.ErrSteppedDown

// IsFailure reports whether trouble prevents a worker from flushing. Stepping down doesn't, because the worker soon
// rejoins the election.
func IsFailure(trouble string) bool { return trouble != "" && trouble != steppedDownTrouble }
