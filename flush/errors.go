package flush

import (
	"errors"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// ErrPaused means that an operator has paused the job.
var ErrPaused = guard.ErrPaused

// ErrEmptied means that Redis has lost the job's data: it was emptied, or has restarted without its data, or one
// primary of a cluster has. It may also have gone back in time, see Emptied.GoneBack. Keys that the application writes now would replace
// good rows. So the job halts: it changes no row until Engine.Load, Engine.AcceptEmpty, or an Engine.Resync that finds
// all keys again. The error matches ErrPaused.
//
// A Sink of your own gets this protection if it has the methods Identity and Current of SQL. Only a sink that is or
// embeds a SQL notices that Redis has gone back.
var ErrEmptied = guard.ErrEmptied

// ErrRestored means that Redis or the database has gone back in time, for example to a backup. Redis may have entries
// again that are written, or the database has lost some. So the job takes nothing until Engine.AcceptRestored, or
// until both fit together again. Mappings without Take go on. The error matches ErrPaused. If a promoted replica of the
// database lacks only the last seconds, the job reports a Loss instead.
var ErrRestored = guard.ErrRestored

// ErrSteppedDown means that the term was asked to end, by StepDown, or because another
// process can reach the database and this one can't.
var ErrSteppedDown = errors.New("flush: asked to step down")

// errLoadClaimed ends a term whose claim a load has taken. The process stands for election again at once.
var errLoadClaimed = fmt.Errorf("a load has claimed the job: %w", sqlfence.ErrFenced)

// ErrCluster means that a job or a write needs keys of different hash slots in one step, which a
// Redis Cluster refuses. Nothing was written.
// It is also the error of a job whose keys a proxy or a ring spreads over several servers.
var ErrCluster = source.ErrCluster

// ErrOtherDatabase means that the job was flushed into another database before: the URL of
// this process is wrong, or the database is new, or only a copy of the job's database. See Config.AdoptDatabase.
var ErrOtherDatabase = guard.ErrOtherDatabase

var errObserver = errors.New("flush: an observer has no database")

// describeTrouble returns the text and the source of an error, for the report of a process.
func describeTrouble(err error) (text, troubleSource string) {
	var request *source.RequestError
	var dropped *guard.DroppedError
	switch {
	case err == nil:
		return "", ""
	case errors.As(err, &dropped) && dropped.IsRemade:
		return err.Error(), flushstate.TroubleOfRemadeTables
	case errors.As(err, &dropped):
		return err.Error(), flushstate.TroubleOfDroppedTables
	case errors.Is(err, ErrOtherDatabase):
		return err.Error(), flushstate.TroubleOfOtherDatabase
	case errors.As(err, &request):
		return err.Error(), flushstate.TroubleOfRedis
	}
	return err.Error(), flushstate.TroubleOfDatabase
}

// haltError returns the error of a job that has halted.
func haltError(reason flushstate.Reason) error {
	switch reason {
	case flushstate.RedisEmptied, flushstate.RedisGoneBack:
		return ErrEmptied
	case flushstate.Restored:
		return ErrRestored
	}
	return ErrPaused
}
