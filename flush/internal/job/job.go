package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

const (
	// WriteTimeout is the timeout of one transaction.
	WriteTimeout = 30 * time.Second

	// ControlInterval is how often the active worker checks for operator requests while idle.
	ControlInterval = time.Second

	// CheckInterval is how often the active worker runs a routine check, and a standby checks that it could take over.
	CheckInterval = 5 * time.Second

	// PollSleepFactor is the ratio of sleep to work when polling. It limits polling to a tenth of the time, whatever the data size.
	PollSleepFactor = 9
)

// A Job holds one process's settings and Redis access for a flush job. It is safe for concurrent use.
type Job struct {
	Name     string
	Batch    int           // the initial batch size
	Interval time.Duration // how long an idle worker sleeps between passes
	Log      *slog.Logger  // adds the job's name to every record

	Routes  route.Routes
	Redis   *source.Redis
	Readers []*source.Reader // Readers[i] reads the values of Routes[i]
	Ledger  *ledger.Ledger
	Keys    ledger.Keys // the names of the ledger's Redis keys

	warned sync.Map // has the subject and the message of each warning that was logged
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
	if _, wasLogged := j.warned.LoadOrStore([2]string{subject, message}, true); !wasLogged {
		j.Log.Warn(message, details...)
	}
}

// A Visit function receives a chunk of Redis keys that belong to one mapping. index is the mapping's index in the
// routes that were passed to WalkKeys, and progress estimates how much of the walk is done.
type Visit = func(index int, keys []string, progress float64) error

// WalkOptions holds the optional settings of WalkKeysWith.
type WalkOptions struct {
	// Restart, if set, is called before the walk starts over, so that the caller can reset its counts.
	Restart func() error

	// Unmatched, if set, collects Redis keys that match no mapping. Its patterns widen the walk, so the server has to
	// send more keys.
	Unmatched *route.UnmatchedKeys
}

// WalkKeys calls visit with the Redis keys of the wanted mappings. Every key that exists throughout the walk is
// visited at least once. The walk starts over after a failover or a slot migration, because it may have missed keys.
func (j *Job) WalkKeys(ctx context.Context, wanted route.Routes, visit Visit) error {
	return j.WalkKeysWith(ctx, wanted, WalkOptions{}, visit)
}

// WalkKeysWith is WalkKeys with options.
func (j *Job) WalkKeysWith(ctx context.Context, wanted route.Routes, opts WalkOptions, visit Visit) error {
	// A pattern without placeholders names one fixed key, which can be looked up directly. Only the others need a scan.
	withPlaceholders := wanted.Filter(func(r *route.Route) bool { return !r.Mapper.Keys.IsFixed() })
	patterns := lists.Map(withPlaceholders, func(r *route.Route) *rows.Pattern { return r.Mapper.Keys })
	unmatched := cmp.Or(opts.Unmatched, &route.UnmatchedKeys{})
	patterns = append(patterns, unmatched.Patterns()...)
	if err := j.visitFixedKeys(ctx, wanted, visit); err != nil {
		return err
	}
	if len(patterns) == 0 {
		return nil
	}
	// Redis.Walk groups the keys by their index in withPlaceholders, which visitWalked converts to an index in wanted.
	indexOf := func(key string) int {
		r, _ := j.Routes.Match(key)
		if r == nil && opts.Unmatched != nil && !j.Routes.IsChangedSet(key) { // the application's set of changed keys needs no mapping
			opts.Unmatched.Add(key)
		}
		return slices.Index(withPlaceholders, r) // -1 skips the key
	}
	restart := func() error {
		unmatched.Reset()
		if opts.Restart == nil {
			return nil
		}
		if err := opts.Restart(); err != nil {
			return err
		}
		return j.visitFixedKeys(ctx, wanted, visit) // the caller has just reset its counts, including those of the fixed keys
	}
	visitWalked := func(i int, keys []string, progress float64) error {
		return visit(slices.Index(wanted, withPlaceholders[i]), keys, progress)
	}
	return j.Redis.Walk(ctx, patterns, indexOf, visitWalked, restart)
}

// visitFixedKeys calls visit for each wanted mapping whose pattern is a fixed key, if that key exists.
func (j *Job) visitFixedKeys(ctx context.Context, wanted route.Routes, visit Visit) error {
	for i, r := range wanted {
		if !r.Mapper.Keys.IsFixed() {
			continue
		}
		page, err := j.Redis.ReadSize(ctx, r.Mapper.Type, r.Mapper.Keys.Key(nil))
		if err != nil {
			return err
		}
		if page.Type == "" { // the key doesn't exist
			continue
		}
		if err := visit(i, []string{page.Key}, 0); err != nil {
			return err
		}
	}
	return nil
}

// Acknowledge records a committed batch in Redis. If a later epoch has begun, the error matches sqlfence.ErrFenced.
func (j *Job) Acknowledge(ctx context.Context, epoch int64, ack *ledger.Ack) (ledger.AckCounts, error) {
	counts, err := j.Ledger.Acknowledge(ctx, epoch, ack)
	if errors.As(err, new(*ledger.EpochError)) {
		return counts, fmt.Errorf("%w: %w", sqlfence.ErrFenced, err)
	}
	return counts, err
}
