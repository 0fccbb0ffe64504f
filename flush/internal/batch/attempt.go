package batch

// An Attempt holds the results of one transaction. The transaction only modifies Results, so after a rollback, Changes
// can be tried again as they are.
type Attempt struct {
	Changes []Change
	Results []Change // a copy of each change, with the fate that it has if the transaction commits
}

// NewAttempt returns an attempt that has no results yet. It takes ownership of buffer, which may be nil.
func NewAttempt(changes, buffer []Change) *Attempt {
	return &Attempt{Changes: changes, Results: append(buffer[:0], changes...)}
}

// Restart discards the results, so that the transaction can be repeated.
func (a *Attempt) Restart() { copy(a.Results, a.Changes) }

// Commit completes the results of a transaction that has committed. Deletes and user code report no result for each
// row, so a change without one was written.
func (a *Attempt) Commit() {
	for i := range a.Results {
		if fate := &a.Results[i].fate; fate.Action == Undecided {
			fate.Action = Write
		}
	}
}

// ReportTo passes the results on to those of an enclosing attempt, whose changes user code has edited. outer[i] is the
// result for a.Changes[i]. One change may have become several, and has to wait if any of those does.
func (a *Attempt) ReportTo(outer []*Change) {
	mustWait := make(map[*Change]bool)
	for i, result := range outer {
		if mustWait[result] {
			continue
		}
		result.fate = a.Results[i].fate
		if result.fate.Action == Wait {
			mustWait[result] = true
		}
	}
}
