package flushstate

// An OtherDatabaseError adds details to flush.ErrOtherDatabase. They aren't part of its text, which open health checks
// quote.
type OtherDatabaseError struct {
	Err      error
	Previous string // the address of the database that the job is bound to; "" if it is unknown
	IsCopy   bool   // the refused database is a copy of that one
	IsInUse  bool   // a worker may be using that database
}

func (e *OtherDatabaseError) Error() string { return e.Err.Error() }
func (e *OtherDatabaseError) Unwrap() error { return e.Err }

// PossibleTrial returns Previous if that database may have been just a trial, and otherwise "".
//
// Forgetting the job ends a trial, but it would also send production data to a wrong URL, or repeat a stream in a copy.
// Only the operator can tell a trial from production, so advice to forget the job must name the previous database.
func (e *OtherDatabaseError) PossibleTrial() string {
	if e.IsCopy || e.IsInUse {
		return ""
	}

	return e.Previous
}

// TrialCondition says when to forget a job that is bound to the database at this address.
func TrialCondition(previous string) string {
	return "Only if " + previous + " was just a trial, stop all workers, forget the job, and start a worker again."
}

// TrialCost is the consequence of following TrialCondition.
const TrialCost = "This copies no rows, and discards pending dirty marks. " +
	"Whatever is still in Redis, including sample data and stream entries, is then written to the new database."
