package recheck

// A Round is one read of a Redis key from start to end. The zero Round is full, and no partial round relies on it.
type Round struct {
	period    *period
	isPartial bool

	// These reveal a removed entry without listing the entries.
	previousNames nameSum // the entries of the previous round
	names         nameSum // the entries found so far
	oldNames      nameSum // the same, without the new ones

	// These say which entries were removed, if the key has several pages.
	previousList nameList // nil if it is unknown
	list         nameList
	keepsList    bool

	mayLeaveSurplus bool
}

// A nameSum identifies a set of entries by the sum of their identity hashes.
type nameSum uint64

const unknownNames nameSum = 0

// IsPartial reports whether the round skips the entries that are already written.
func (r *Round) IsPartial() bool { return r.isPartial }

// AddEntry records an entry that the round has found. isNew may be wrong, which only costs a search for surplus rows.
func (r *Round) AddEntry(identity uint64, isNew bool) {
	r.names += nameSum(identity)
	if !isNew {
		r.oldNames += nameSum(identity)
	}
}

// NeedsSurplusSearch reports, after the last page, whether the table may have rows of removed entries. Only a partial
// round that has found all entries of the previous round rules that out.
func (r *Round) NeedsSurplusSearch() bool {
	if r.previousNames == unknownNames {
		return true
	}
	return r.previousNames != r.names && r.previousNames != r.oldNames
}

// ListName records the name of an entry whose removal would delete its row.
func (r *Round) ListName(name string) {
	if !r.keepsList {
		return
	}
	r.list = r.list.with(name)
	if len(r.list) > maxListBytes {
		r.DropList()
	}
}

// DropList makes a search for surplus rows cover all rows of the key, in this round and the next.
func (r *Round) DropList() {
	r.list = nil
	r.keepsList = false
}

// RemovedNames returns, after the last page, the entries that only the previous round has found. ok is false if the
// rows of other entries may be surplus too.
func (r *Round) RemovedNames() (removed []string, ok bool) {
	if r.previousList == nil || !r.keepsList {
		return nil, false
	}
	return r.previousList.without(r.list), true
}

// LeaveSurplus records that rows of removed entries may outlast the round, so that the next one searches for them.
func (r *Round) LeaveSurplus() { r.mayLeaveSurplus = true }

// Rewind returns the same round, for reading the key again from its first page.
func (r *Round) Rewind() Round {
	return Round{period: r.period, isPartial: r.isPartial, keepsList: r.keepsList}
}
