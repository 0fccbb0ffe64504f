package configguard

import "fmt"

// An explanation is a reason for a pause that follows from comparing meanings.
type explanation struct {
	// id is part of the storage format, so don't reword it. A pause stores the hash of its IDs in Pause.Change, and an
	// operator accepts that hash. A release with another ID would pause an accepted mapping again.
	id string

	message string // what the operator reads
}

// with fills in the format verbs of one of the reasons below.
func (e explanation) with(args ...any) explanation {
	return explanation{id: fmt.Sprintf(e.id, args...), message: fmt.Sprintf(e.message, args...)}
}

// movedFrom attributes an unsafe edit to a mapping that came from another job.
func (e explanation) movedFrom(jobName string) explanation {
	return explanation{
		id:      fmt.Sprintf(reasonMoved.id, jobName, e.id),
		message: fmt.Sprintf(reasonMoved.message, jobName, e.message),
	}
}

var (
	// An edit changes what the Redis keys mean.
	reasonTakeRemoved = explanation{
		id: "the job took the keys %s before, so they have only what came since, " +
			"which would replace the totals; put take: true back",
		message: "take was removed, but the keys %s hold only the increments since the last flush, " +
			"which would replace the totals; restore take: true",
	}
	reasonTakeRemovesKeys = explanation{
		id: "the keys %s stayed in Redis before, " +
			"and take would remove them from the application; remove take: true",
		message: "take was added, and would delete the keys %s, " +
			"which the application may still read; remove take: true",
	}
	reasonTakeCountsTwice = explanation{
		id: "the keys %s held totals, which their rows have already, " +
			"so take would count them twice; " +
			"undo the edit, or first remove from the keys or from the rows what both have",
		message: "take was added, but the keys %s hold totals that are already in their rows, " +
			"and would be counted twice; revert the edit, or first subtract those totals from the keys or the rows",
	}
	reasonAddRemoved = explanation{
		id: "%s of the keys %s held increments, " +
			"which would now replace the totals; put merge: add back",
		message: "merge: add was removed, but %s of the keys %s holds increments, " +
			"which would replace the totals; put merge: add back",
	}
	reasonAddOnTotals = explanation{
		id: "%s of the keys %s held totals, " +
			"which merge: add would add to those in the rows; remove it",
		message: "merge: add is new, but %s of the keys %s holds totals, " +
			"which it would add to the stored ones; remove merge: add",
	}
	reasonSQLMayReplace = explanation{
		id: "the keys %s held increments, and the new sql does not seem to add them, " +
			"so they may replace the totals; check the statement",
		message: "the keys %s hold increments, but the new sql does not seem to add them, " +
			"so they may replace the totals; check the statement",
	}
	reasonAddingSQLRemoved = explanation{
		id: "sql seemed to add the values of the keys %s, " +
			"which would now replace the totals; set merge: add",
		message: "the removed sql seemed to add the values of the keys %s, " +
			"which would now replace the totals; set merge: add",
	}
	reasonRowsWouldStay = explanation{
		id: "the rows of the keys %s were deleted with them, and would now stay; " +
			"undo the edit, or give other mappings of the table write: update",
		message: "deleting one of the keys %s would no longer delete its rows; " +
			"revert the edit, or set write: update on the table's other mappings",
	}
	reasonRowsWouldBeDeleted = explanation{
		id: "the rows of the keys %s stayed before, and would now be deleted with them, " +
			"with all their columns; undo the edit, or set write: update",
		message: "deleting one of the keys %s would now delete its rows, including unmapped columns; " +
			"revert the edit, or set write: update",
	}

	// Another job reads the same data.
	reasonSharedChangedSet = explanation{
		id: "the job %s removes the changes from the set %s too, so each job would miss some; " +
			"put both mappings into one job, or give this one follow: true instead of changed",
		message: "job %s also consumes the dirty set %s, so each job would miss some changes; " +
			"put both mappings in one job, or use follow: true instead of changed",
	}
	reasonBothJobsTake   = explanation{id: bothJobsTake, message: bothJobsTake}
	reasonOtherJobCopies = explanation{
		id: "the job %s reads totals from the keys %s, " +
			"and take would remove them and count them twice; remove take: true",
		message: "job %s reads totals from the keys %s, " +
			"which take would delete and count twice; remove take: true",
	}
	reasonOtherJobTakes = explanation{
		id: "the job %s takes the keys %s, so they have only what came since, " +
			"which would replace the totals; remove this mapping",
		message: "job %s consumes the keys %s, so they hold only the increments since its last flush, " +
			"which would replace the totals; remove this mapping",
	}
	reasonOtherJobHalted = explanation{
		id: "the job %s has the keys %s too, and is halted because Redis has lost data, " +
			"so they may be older than their rows; " +
			"run flush load or flush resume --accept-empty for that job, and this one goes on",
		message: "job %s also maps the keys %s, and is halted because Redis has lost data, " +
			"so they may be older than their rows; " +
			"this mapping resumes after you run flush load or flush resume --accept-empty for that job",
	}

	// A job under another prefix consumed the same data first.
	reasonOtherOwner = explanation{
		id: "%s owns %s",
		message: "%s was the first to consume the keys %s, and writes to another database; " +
			"give each environment its own Redis server or database number",
	}

	// A mapping from another job has one of the edits above.
	reasonMoved = explanation{
		id:      "the mapping has moved from job %s, and %s",
		message: "the mapping has moved from job %s: %s",
	}
)

// The formats of objection.id, which is hashed like explanation.id.
const (
	idErases    = "erases %s %s" // column, field
	idLoses     = "loses %s %s"  // column, field
	idUnread    = "unread %s"    // field
	idDeletes   = "deletes %s"   // Meaning.DeleteScope
	idUncounted = "uncounted %s" // Meaning.DeleteScope
)

// bothJobsTake can't be reworded either. Released monitors match this text, to suggest forgetting the other job.
const bothJobsTake = "the job %s takes the keys %s; if this job replaces it, drain it, " +
	"deal with its parked entries and stop it, and this one goes on"
