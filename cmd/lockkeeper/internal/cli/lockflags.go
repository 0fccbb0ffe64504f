package cli

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
)

// Names of the flags that all clients of a lock should agree on.
const (
	ReplicasFlag      = "replicas"
	FailoverPauseFlag = "failover-pause"
	FenceTTLFlag      = "fence-ttl"
)

// DefaultRunTTL is the default TTL of lockkeeper run. No other command has a longer default.
const DefaultRunTTL = config.DefaultRunTTL

// LockFlags holds the values of the global lock flags.
type LockFlags struct {
	Replicas      int
	FailoverPause time.Duration
	FenceTTL      time.Duration
}

func (f *LockFlags) add(flags *pflag.FlagSet) {
	flags.IntVar(&f.Replicas, ReplicasFlag, 0, "`number` of replicas that must acknowledge a lock or tick")
	flags.DurationVar(&f.FailoverPause, FailoverPauseFlag, 0, "grant no locks for this long after a Redis failover or restart; use at least the longest TTL")
	flags.DurationVar(&f.FenceTTL, FenceTTLFlag, lockkeeper.DefaultFenceTTL, "how long Redis keeps an unused lock's last fencing token")
}

// check rejects values that are invalid regardless of the TTL.
func (f *LockFlags) check() error {
	switch {
	case f.Replicas < 0:
		return Usagef("--%s %d: can't be negative", ReplicasFlag, f.Replicas)
	case f.FailoverPause < 0:
		return Usagef("--%s %s: can't be negative", FailoverPauseFlag, f.FailoverPause)
	case f.FenceTTL != 0 && f.FenceTTL < time.Minute:
		return Usagef("--%s %s: must be at least 1m", FenceTTLFlag, f.FenceTTL)
	}

	return nil
}

// LockConfig fills in cfg from the global flags and the Redis URL.
func (a *App) LockConfig(conn lockkeeper.Conn, cfg lockkeeper.Config) lockkeeper.Config {
	cfg.Prefix = a.KeyPrefix()
	if cfg.Logger != nil {
		cfg.Logger = WithoutLossWarnings(cfg.Logger)
	}

	cfg.Replicas, cfg.FailoverPause, cfg.FenceTTL = a.Locks.Replicas, a.Locks.FailoverPause, a.Locks.FenceTTL
	if cfg.TTL == 0 && cfg.FailoverPause > 0 { // the default TTL must not exceed the failover pause
		cfg.TTL = min(lockkeeper.DefaultTTL, cfg.FailoverPause)
	}

	if conn, ok := conn.(interface{ sentinelConfig() *lockkeeper.Sentinel }); ok {
		cfg.Sentinel = conn.sentinelConfig()
	}

	return cfg
}

func (c *Conn) sentinelConfig() *lockkeeper.Sentinel { return c.sentinel }

// UsesSentinel keeps lockkeeper.New from requiring Config.Sentinel. LockConfig sets it for every client whose locks
// protect something, which leaves out demo, bench and the client that only reads metrics.
func (*Conn) UsesSentinel() bool { return false }
