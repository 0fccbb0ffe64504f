package reconcile

import (
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
)

// A Reconciler compares the Redis keys of one job with their rows, for plan, verify and load.
type Reconciler struct {
	Job   *job.Job
	Guard *guard.Guard
	Sink  *sink.SQL
}

// Database returns the reconciler's database in the form that the guard needs to notice a loss of data.
func (rc *Reconciler) Database() guard.Database {
	return guard.Database{Identity: rc.Sink.Fence.Identity, ReadClaim: rc.Sink.Current, Store: rc.Sink}
}

// unknownShare is the value of Progress.Share when the total amount of work is unknown.
const unknownShare = -1

// A Progress says how far the work on a mapping has come. It has the fields of the public flush.Progress.
type Progress struct {
	Table string  // the mapping's name
	Done  int     // the number of Redis keys, entries or rows handled so far
	Share float64 // the finished fraction from 0 to 1, or unknownShare
}

// errStopWalk is returned by a callback to end a walk early. It isn't a failure.
var errStopWalk = errors.New("enough entries")

func ignoreStop(err error) error {
	if errors.Is(err, errStopWalk) {
		return nil
	}
	return err
}
