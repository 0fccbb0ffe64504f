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

	// ControlInterval is how often an idle active process looks for requests of operators.
	ControlInterval = time.Second

	// CheckInterval is how often a standby checks that it could work.
	CheckInterval = 5 * time.Second

	// PollRest keeps repeated work to a tenth of the time, however large Redis or the key is.
	PollRest = 9
)

// A Job is one flush, as one process sees it. It is safe for concurrent use.
type Job struct {
	Name     string
	Batch    int           // see flush.Config
	Interval time.Duration // see flush.Config
	Log      *slog.Logger  // names the job

	Routes  route.Routes
	Redis   *source.Redis
	Readers []*source.Reader // by the rank of their routes
	Ledger  *ledger.Ledger
	Keys    ledger.Keys

	warned sync.Map // has the subject and the message of each warning that was logged
}

// Signal wakes the goroutine that waits for a channel, unless a signal is there already.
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

// A Visit gets some keys of the mapping with an index, see source.Redis.Walk.
type Visit = func(index int, keys []string, share float64) error

// WalkOptions are for callers that count keys.
type WalkOptions struct {
	// Restart is called before all keys come again, because the walk may have missed some.
	Restart func() error

	// Unmatched, if it is not nil, is filled for its mappings. The server then has to send more keys.
	Unmatched *route.UnmatchedKeys
}

// WalkKeys calls visit with all keys of some of the job's mappings, as source.Redis.Walk describes.
func (j *Job) WalkKeys(ctx context.Context, wanted route.Routes, visit Visit) error {
	return j.WalkKeysWith(ctx, wanted, WalkOptions{}, visit)
}

// WalkKeysWith is WalkKeys with options.
func (j *Job) WalkKeysWith(ctx context.Context, wanted route.Routes, o WalkOptions, visit Visit) error {
	walked := wanted.Filter(func(r *route.Route) bool { return !r.Mapper.Keys.IsFixed() })
	patterns := lists.Map(walked, func(r *route.Route) *rows.Pattern { return r.Mapper.Keys })
	unmatched := cmp.Or(o.Unmatched, &route.UnmatchedKeys{})
	patterns = append(patterns, unmatched.Patterns()...)
	if err := j.visitFixedKeys(ctx, wanted, visit); err != nil || len(patterns) == 0 {
		return err
	}
	indexOf := func(key string) int {
		r, _ := j.Routes.Match(key)
		if r == nil && o.Unmatched != nil && !j.Routes.IsSetOfChanges(key) {
			o.Unmatched.Add(key)
		}
		return slices.Index(walked, r)
	}
	restart := func() error {
		unmatched.Reset()
		if o.Restart == nil {
			return nil
		}
		if err := o.Restart(); err != nil {
			return err
		}
		return j.visitFixedKeys(ctx, wanted, visit)
	}
	return j.Redis.Walk(ctx, patterns, indexOf, func(i int, keys []string, share float64) error {
		return visit(slices.Index(wanted, walked[i]), keys, share)
	}, restart)
}

func (j *Job) visitFixedKeys(ctx context.Context, wanted route.Routes, visit Visit) error {
	for i, r := range wanted {
		if !r.Mapper.Keys.IsFixed() {
			continue
		}
		page, err := j.Redis.ReadSize(ctx, r.Mapper.Type, r.Mapper.Keys.Key(nil))
		if err == nil && page.Type != "" {
			err = visit(i, []string{page.Key}, 0)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Acknowledge tells Redis about a written batch. If a later term has begun, the error matches sqlfence.ErrFenced.
func (j *Job) Acknowledge(ctx context.Context, epoch int64, ack *ledger.Ack) (ledger.AckCounts, error) {
	counts, err := j.Ledger.Acknowledge(ctx, epoch, ack)
	if errors.As(err, new(*ledger.EpochError)) {
		err = fmt.Errorf("%w: %w", sqlfence.ErrFenced, err)
	}
	return counts, err
}
