package flush

// These are all private names that the simulator and the tests beside it use.

const (
	simPatience    = patience
	simFewParked   = fewParked
	simMaxEntries  = mostEntries
	simPausedRest  = pausedRest
	simWaitingRest = waitingRest
	simControlRest = controlRest
	simMaxWrite    = writeMost
	simMaxFinish   = finishMost
)

var simRun = (*Session).run

func (r *Row) simKey() string     { return r.mark.key }
func (r *Row) simVersion() string { return r.mark.version }
func (r *Row) simEntry() string   { return r.entry }
func (r *Row) simName() string    { return r.name() }
func (r *Row) simRank() int       { return r.route.rank }
