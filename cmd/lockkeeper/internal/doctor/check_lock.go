package doctor

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/acl"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Trial is the result of using a real, randomly named lock. The zero value means that the trial didn't run.
type Trial struct {
	Ran     bool
	Step    string // the step that failed: acquire, renew or release
	Err     error
	Warning error // the lock works, but the client logged that a failover protection is disabled
}

func (t Trial) succeeded() bool { return t.Ran && t.Err == nil }

// isRejected reports whether a retry would fail too, as opposed to the server being slow or unresponsive.
func (t Trial) isRejected() bool {
	return script.ErrorText(t.Err) != "" || errors.As(t.Err, new(*replication.TooFewError))
}

// Trials holds the results for the user's settings and for those that doctor may recommend.
type Trials struct {
	Lock    Trial // with the user's settings, except for the failover pause
	Pause   Trial // with a failover pause, whether or not one is configured
	Replica Trial // with --replicas 1, if that flag isn't set
}

// trialTimeout limits each trial.
const trialTimeout = 10 * time.Second

// tryLocks runs the trials. cfg holds the user's settings.
func tryLocks(ctx context.Context, conn lockkeeper.Conn, cfg lockkeeper.Config, mayHaveReplicas bool) (all Trials) {
	cfg.FailoverPause = 0
	all.Lock = tryLock(ctx, conn, cfg)
	if !all.Lock.succeeded() {
		return all
	}

	all.Pause = tryPause(ctx, conn, cfg)
	if mayHaveReplicas && cfg.Replicas == 0 && cfg.Sentinel == nil {
		cfg.Replicas = 1
		all.Replica = tryLock(ctx, conn, cfg)
	}

	return all
}

// tryLock acquires, renews and releases a lock.
func tryLock(ctx context.Context, conn lockkeeper.Conn, cfg lockkeeper.Config) Trial {
	name := trialName()
	return runTrial(ctx, conn, cfg, name, func(ctx context.Context, lock *lockkeeper.Lock) (string, error) {
		lease, err := lock.Try(ctx)
		if err != nil {
			return "acquire", err
		}

		if err := lease.Extend(ctx, cmp.Or(cfg.TTL, lockkeeper.DefaultTTL)); err != nil {
			return "renew", err
		}

		return "release", lease.Release(ctx)
	})
}

// tryPause tries to acquire a lock with a failover pause. The pause starts on first use, so the trial has its own
// prefix to avoid pausing the user's locks. The hash tag in that prefix limits the pause to one key, even on a cluster.
func tryPause(ctx context.Context, conn lockkeeper.Conn, cfg lockkeeper.Config) Trial {
	if cfg.Prefix == lockkeeper.NoPrefix {
		cfg.Prefix = ""
	}

	cfg.Prefix += "{" + trialName() + "}:"
	cfg.FailoverPause = max(cfg.TTL, lockkeeper.DefaultTTL)
	defer deleteKeys(ctx, conn, cfg.Prefix+"{0}:lk-server")

	return runTrial(ctx, conn, cfg, "lock", func(ctx context.Context, lock *lockkeeper.Lock) (string, error) {
		_, err := lock.Try(ctx)
		if held, ok := errors.AsType[*lockkeeper.HeldError](err); ok && held.Paused {
			err = nil
		}

		return "acquire", err
	})
}

// runTrial calls steps with a lock from a new client, then deletes the lock's keys.
func runTrial(ctx context.Context, conn lockkeeper.Conn, cfg lockkeeper.Config, name string,
	steps func(context.Context, *lockkeeper.Lock) (step string, err error)) Trial {
	log := &warningLog{Handler: slog.DiscardHandler}
	cfg.Logger = slog.New(log)
	locks, err := lockkeeper.New(conn, cfg)
	if err != nil { // such as a TTL that is too short, which other checks report
		return Trial{}
	}

	trialCtx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()

	t := Trial{Ran: true}
	t.Step, t.Err = steps(trialCtx, locks.Mutex(name))
	closeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()

	_ = locks.Close(closeCtx) // anything left behind expires
	keys := core.LockKeys(locks.Prefix() + name)
	deleteKeys(ctx, conn, keys[:]...)
	t.Warning = log.first()
	return t
}

// deleteKeys deletes a trial's keys, even if ctx is canceled.
func deleteKeys(ctx context.Context, conn lockkeeper.Conn, keys ...string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()

	_, _ = conn.Eval(ctx, "return redis.call('DEL', unpack(KEYS))", keys, nil) // the trial already reports errors
}

// A warningLog is a slog.Handler that records a lock client's first warning about a disabled failover protection.
type warningLog struct {
	slog.Handler
	mu      sync.Mutex
	warning error
}

func (l *warningLog) Enabled(context.Context, slog.Level) bool { return true }

func (l *warningLog) Handle(_ context.Context, record slog.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	for attr := range record.Attrs {
		err, _ := attr.Value.Any().(error)
		if errors.Is(err, replication.ErrCantWait) || errors.Is(err, replication.ErrNoIdentity) {
			l.warning = cmp.Or(l.warning, err)
		}
	}

	return nil
}

func (l *warningLog) first() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.warning
}

// canDelete reports whether a trial would be able to clean up its keys.
func (f *Facts) canDelete() bool {
	return !slices.Contains(slices.Concat(f.Permissions.Missing, f.Permissions.Unsupported), "+del")
}

func (f *Facts) lacksWaitForReplicas() bool { return f.LacksWait && f.Locks.Replicas > 0 }

// checkLock reports the trial with the user's settings.
func checkLock(f *Facts) []Finding {
	t := f.Trials.Lock
	wasDenied := script.Denied(script.ErrorText(t.Err)) && len(f.Permissions.Missing) > 0
	switch {
	case !f.canDelete(), wasDenied && !f.lacksWaitForReplicas():
		return []Finding{{
			Level: Note,
			What:  "could not test locking or the failover pause, because user " + f.User + " lacks permissions",
			Why:   "the remaining checks are read-only and can miss a command that the server rejects",
			Fix:   "run doctor as the Redis user that acquires your locks",
		}}
	case !t.Ran:
		return nil
	case t.Err == nil:
		return pass("acquired, renewed and released a test lock")
	}

	finding := Finding{
		Level: Serious,
		What:  "could not " + t.Step + " a test lock: " + oneLine(t.Err),
		Why:   "your locks, schedules and flush jobs would fail in the same way",
	}
	switch {
	case errors.As(t.Err, new(*replication.TooFewError)):
		finding.Why = "with this value of --" + cli.ReplicasFlag + ", locks can't be acquired"
		finding.Fix = "bring the replicas back online, or lower the value"
	case f.lacksWaitForReplicas():
		finding.Why = "with --" + cli.ReplicasFlag + ", locks can't be acquired"
		finding.Fix = "allow WAIT on every server, or remove the flag"
		finding.Commands = []string{acl.Grant(f.User, []string{"+wait"})}
	case t.isRejected() && f.Locks.Replicas > 0 && script.LacksCommand(script.ErrorText(t.Err)):
		finding.Fix = "if the missing command is WAIT, remove the --" + cli.ReplicasFlag + " flag"
	case t.isRejected():
		finding.Fix = "resolve the error that the server reported; " +
			"if it is a restriction of your managed service, Lockkeeper can't run there"
	default:
		finding.Level = Warning
		finding.Code = codeLock
		finding.Why += ", unless the error was transient"
		finding.Fix = "review the other findings, then run doctor again"
	}

	return []Finding{finding}
}
