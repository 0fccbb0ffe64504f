package job

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

const (
	// WriteTimeout is the timeout of one transaction. It must not exceed dialect.IdleTimeout.
	WriteTimeout = 30 * time.Second

	// ControlInterval is how often the active worker checks for operator requests while idle.
	ControlInterval = time.Second

	// CheckInterval is how often the active worker runs a routine check, and a standby checks that it could take
	// over.
	CheckInterval = 5 * time.Second

	// PollSleepFactor is the ratio of sleep to work when polling. It limits polling to a tenth of the time,
	// whatever the data size.
	PollSleepFactor = 9
)

// A Job holds one process's settings and Redis access for a flush job. It is safe for concurrent use.
type Job struct {
	Config

	survey *Survey  // see WithSurvey
	warned sync.Map // the set of warnings that WarnOnce has logged
}

// Config is the part of a Job that its creator supplies.
type Config struct {
	Name     string
	Batch    int           // the initial batch size
	Interval time.Duration // how long an idle worker sleeps between passes
	Log      *slog.Logger  // adds the job's name to every record

	IsFromFile bool // the process is the lockkeeper command, not a Go program

	// Command returns the command line of a flush subcommand for this job, to suggest in the log.
	Command func(subcommand string) string

	Routes  route.Routes
	Redis   *source.Redis
	Readers []*source.Reader // Readers[i] reads the values of Routes[i]
	Ledger  *ledger.Ledger
	Keys    ledger.Keys // the names of the ledger's Redis keys
}

// Signal wakes the goroutine waiting on a channel, unless a signal is already pending.
func Signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// WarnOnce logs a warning, unless it was logged for the same subject before.
func (j *Job) WarnOnce(subject, message string, details ...any) {
	type warning struct{ subject, message string }

	_, wasLogged := j.warned.LoadOrStore(warning{subject: subject, message: message}, true)
	if !wasLogged {
		j.Log.Warn(message, details...)
	}
}

// Acknowledge records a committed batch in Redis. If a later epoch has begun, the error matches
// sqlfence.ErrFenced.
func (j *Job) Acknowledge(ctx context.Context, epoch int64, ack *ledger.Ack) (ledger.AckCounts, error) {
	counts, err := j.Ledger.Acknowledge(ctx, epoch, ack)
	if _, ok := errors.AsType[*ledger.EpochError](err); ok {
		return counts, fmt.Errorf("%w: %w", sqlfence.ErrFenced, err)
	}
	return counts, err
}
