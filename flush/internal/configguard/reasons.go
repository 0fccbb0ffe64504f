package configguard

// These formats are part of the storage format, so don't reword them. A pause stores the hash of its reasons in
// Pause.Change, and an operator accepts that hash. A release with other text would pause an accepted mapping again.
const (
	// An edit changes what the Redis keys mean.
	reasonTakeRemoved = "the job took the keys %s before, so they have only what came since, " +
		"which would replace the totals; put take: true back"
	reasonTakeRemovesKeys = "the keys %s stayed in Redis before, " +
		"and take would remove them from the application; remove take: true"
	reasonTakeCountsTwice = "the keys %s held totals, which their rows have already, " +
		"so take would count them twice; " +
		"undo the edit, or first remove from the keys or from the rows what both have"
	reasonAddRemoved = "%s of the keys %s held increments, " +
		"which would now replace the totals; put merge: add back"
	reasonAddOnTotals = "%s of the keys %s held totals, " +
		"which merge: add would add to those in the rows; remove it"
	reasonSQLMayReplace = "the keys %s held increments, and the new sql does not seem to add them, " +
		"so they may replace the totals; check the statement"
	reasonAddingSQLRemoved = "sql seemed to add the values of the keys %s, " +
		"which would now replace the totals; set merge: add"
	reasonRowsWouldStay = "the rows of the keys %s were deleted with them, and would now stay; " +
		"undo the edit, or give other mappings of the table write: update"
	reasonRowsWouldBeDeleted = "the rows of the keys %s stayed before, and would now be deleted with them, " +
		"with all their columns; undo the edit, or set write: update"

	// The data suggests a missing merge: add. This text isn't hashed, but workers search stored pauses for it.
	reasonCollapse = "the values for column %s look like deltas, and would overwrite its totals, such as "

	// Another job reads the same data.
	reasonSharedChangedSet = "the job %s removes the changes from the set %s too, so each job would miss some; " +
		"put both mappings into one job, or give this one follow: true instead of changed"
	reasonBothJobsTake = "the job %s takes the keys %s; if this job replaces it, drain it, " +
		"deal with its parked entries and stop it, and this one goes on"
	reasonOtherJobCopies = "the job %s reads totals from the keys %s, " +
		"and take would remove them and count them twice; remove take: true"
	reasonOtherJobTakes = "the job %s takes the keys %s, so they have only what came since, " +
		"which would replace the totals; remove this mapping"
	reasonOtherJobHalted = "the job %s has the keys %s too, and is halted because Redis has lost data, " +
		"so they may be older than their rows; " +
		"run flush load or flush resume --accept-empty for that job, and this one goes on"

	// A mapping from another job has one of the edits above.
	reasonMoved = "the mapping has moved from job %s, and %s"
)
