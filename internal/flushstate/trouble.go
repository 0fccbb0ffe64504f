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

const (
	steppedDownTrouble = "flush: asked to step down" // the text of flush.ErrSteppedDown
	legacyPauseTrouble = "flush: the job is paused"
)

// IsFailure reports whether trouble prevents a worker from flushing. Stepping down doesn't, because the worker soon
// rejoins the election. A pause is an obstacle in its own right.
func IsFailure(trouble, source string) bool {
	if trouble == "" || trouble == steppedDownTrouble {
		return false
	}

	return !IsLegacyPause(trouble, source)
}

// IsLegacyPause reports whether trouble only means that the job is paused. Older workers report a pause as an error
// without a source.
func IsLegacyPause(trouble, source string) bool {
	return source == "" && trouble == legacyPauseTrouble
}
