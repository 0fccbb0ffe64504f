package reconcile

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
)

// A Reconciler looks at both sides of one job.
type Reconciler struct {
	Job   *job.Job
	Guard *guard.Guard
	Sink  *sink.SQL
}

// Database returns what the guard asks the reconciler's database.
func (rc *Reconciler) Database() guard.Database {
	return guard.Database{Identity: rc.Sink.Fence.Identity, Current: rc.Sink.Current, Store: rc.Sink}
}

// A Progress is a flush.Progress.
type Progress struct {
	Table string
	Done  int
	Share float64
}
