package sizing

import "time"

// commitCost estimates how much of an exclusive commit is caused by its rows.
//
// Such a commit waits for earlier readers and for the disk. Fewer rows don't shorten a query or a sync, but a slow disk
// also needs time for each page. The shortest commit so far therefore counts as a fixed cost. The excess over it may be
// due to the rows or to a wait, so only a part of it counts: counting all of it doubles the commits on a busy host.
type commitCost struct {
	shortest time.Duration // 0 before the first commit
}

const (
	// commitTolerance is how many times maxLockTime the rows may add to a commit.
	commitTolerance = 4

	// maxCommitCostPerRow ensures that waits, however long, leave room for about 250 rows in a transaction.
	maxCommitCostPerRow = 400 * time.Microsecond

	// minCommitCost is the part of a slow commit that always counts, so that a transaction at most doubles. If a stall
	// has inflated the shortest commit, a slow disk's time for each page would otherwise pass for a fixed cost.
	minCommitCost = maxLockTime / 4
)

// observe records a commit, and returns the part of its duration that counts against the row limits.
func (c *commitCost) observe(rows int, took time.Duration) time.Duration {
	// None of the first commit is known to be fixed. If it all counted as such, the next could have 100 times the rows.
	excess := max(0, took-c.shortest)
	if c.shortest == 0 || took < c.shortest {
		c.shortest = took
	}
	cost := max(excess/commitTolerance, min(took, minCommitCost))
	return min(cost, time.Duration(rows)*maxCommitCostPerRow)
}
