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
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/rights"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Trial is the outcome of a real lock under a random name. The zero value was not tried.
type Trial struct {
	IsTried bool
	Step    string // that has failed: acquire, renew or release
	Err     error
	Doubt   error // why a protection is off although the lock works, as the lock client has logged it
}

func (t Trial) hasWorked() bool { return t.IsTried && t.Err == nil }

// isRefused reports whether the same attempt would fail again. Otherwise the server was only slow or silent.
func (t Trial) isRefused() bool {
	return script.ErrorText(t.Err) != "" || errors.As(t.Err, new(*replication.TooFewError))
}

// Trials are those with the user's settings, and those with the settings that the doctor may advise.
type Trials struct {
	Lock    Trial // with the user's settings, except for the failover pause
	Pause   Trial // of a failover pause, whether the user has one or not
	Replica Trial // of --replicas 1, if the user has none
}

// trialTime limits each trial.
const trialTime = 10 * time.Second

// tryLocks makes the trials. cfg has the user's settings.
func tryLocks(ctx context.Context, conn lockkeeper.Conn, cfg lockkeeper.Config, mayHaveReplicas bool) (all Trials) {
	cfg.FailoverPause = 0
	all.Lock = tryLock(ctx, conn, cfg)
	if !all.Lock.hasWorked() {
		return all
	}

	all.Pause = tryPause(ctx, conn, cfg)
	if mayHaveReplicas && cfg.Replicas == 0 && cfg.Sentinel == nil {
		cfg.Replicas = 1
		all.Replica = tryLock(ctx, conn, cfg)
	}

	return all
}

// tryLock takes, renews and releases a lock.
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

// tryPause asks for a lock with a failover pause, which begins at its first use. Under a prefix of its own, that is no
// pause for the user's locks. The hash tag in the prefix leaves the pause a single key, also on a cluster.
func tryPause(ctx context.Context, conn lockkeeper.Conn, cfg lockkeeper.Config) Trial {
	if cfg.Prefix == lockkeeper.NoPrefix {
		cfg.Prefix = ""
	}

	cfg.Prefix += "{" + trialName() + "}:"
	cfg.FailoverPause = max(cfg.TTL, lockkeeper.DefaultTTL)
	defer deleteKeys(ctx, conn, cfg.Prefix+"{0}:lk-server")

	return runTrial(ctx, conn, cfg, "lock", func(ctx context.Context, lock *lockkeeper.Lock) (string, error) {
		_, err := lock.Try(ctx)
		var held *lockkeeper.HeldError
		if errors.As(err, &held) && held.Paused {
			err = nil
		}

		return "acquire", err
	})
}

// runTrial calls steps with a lock of a new client, and then deletes the lock's keys.
func runTrial(ctx context.Context, conn lockkeeper.Conn, cfg lockkeeper.Config, name string,
	steps func(context.Context, *lockkeeper.Lock) (step string, err error)) Trial {
	log := &doubtLog{Handler: slog.DiscardHandler}
	cfg.Logger = slog.New(log)
	locks, err := lockkeeper.New(conn, cfg)
	if err != nil { // such as a TTL that is too short, which other checks report
		return Trial{}
	}

	trying, cancel := context.WithTimeout(ctx, trialTime)
	defer cancel()

	t := Trial{IsTried: true}
	t.Step, t.Err = steps(trying, locks.Mutex(name))
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), askMost)
	defer cancel()

	_ = locks.Close(closing) // a TTL ends what is left
	keys := core.LockKeys(locks.Prefix() + name)
	deleteKeys(ctx, conn, keys[:]...)
	t.Doubt = log.first()
	return t
}

// deleteKeys deletes the keys of a trial, also after an interrupt.
func deleteKeys(ctx context.Context, conn lockkeeper.Conn, keys ...string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), askMost)
	defer cancel()

	_, _ = conn.Eval(ctx, "return redis.call('DEL', unpack(KEYS))", keys, nil) // the trial has shown any trouble
}

// A doubtLog keeps the first protection of which a lock client logs that it is off.
type doubtLog struct {
	slog.Handler
	mu    sync.Mutex
	doubt error
}

func (l *doubtLog) Enabled(context.Context, slog.Level) bool { return true }

func (l *doubtLog) Handle(_ context.Context, record slog.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	for attr := range record.Attrs {
		err, _ := attr.Value.Any().(error)
		if errors.Is(err, replication.ErrCantWait) || errors.Is(err, replication.ErrNoIdentity) {
			l.doubt = cmp.Or(l.doubt, err)
		}
	}

	return nil
}

func (l *doubtLog) first() error {
	l.mu.Lock()
	defer l.mu.Unlock()

	return l.doubt
}

// canDelete reports whether a trial could remove its keys again.
func (f *Facts) canDelete() bool {
	return !slices.Contains(slices.Concat(f.Rights.Missing, f.Rights.Gone), "+del")
}

func (f *Facts) lacksWaitForReplicas() bool { return f.LacksWait && f.Locks.Replicas > 0 }

// checkLock reports the trial with the user's settings.
func checkLock(f *Facts) []Finding {
	t := f.Trials.Lock
	switch {
	case !f.canDelete(), script.Denied(script.ErrorText(t.Err)) && len(f.Rights.Missing) > 0 && !f.lacksWaitForReplicas():
		return bad(Note, "could not test locking or the failover pause, because user "+f.User+" lacks permissions",
			"the remaining checks are read-only and can miss a command that the server rejects", "run doctor as the Redis user that acquires your locks")
	case !t.IsTried:
		return nil
	case t.Err == nil:
		return fine("acquired, renewed and released a test lock")
	}

	what := "could not " + t.Step + " a test lock: " + oneLine(t.Err)
	const why = "your locks, schedules and flush jobs would fail in the same way"
	switch {
	case errors.As(t.Err, new(*replication.TooFewError)):
		return bad(Serious, what, "with this value of --"+cli.ReplicasFlag+", locks can't be acquired", "bring the replicas back online, or lower the value")
	case f.lacksWaitForReplicas():
		return bad(Serious, what, "with --"+cli.ReplicasFlag+", locks can't be acquired", "allow WAIT on every server, or remove the flag", rights.Grant(f.User, []string{"+wait"}))
	case t.isRefused() && f.Locks.Replicas > 0 && script.LacksCommand(script.ErrorText(t.Err)):
		return bad(Serious, what, why, "if the missing command is WAIT, remove the --"+cli.ReplicasFlag+" flag")
	case t.isRefused():
		return bad(Serious, what, why, "resolve the error that the server reported; if it is a restriction of your managed service, Lockkeeper can't run there")
	}

	return bad(Warning, what, why+", unless the error was transient", "review the other findings, then run doctor again")
}
