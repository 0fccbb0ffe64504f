package doctor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/rights"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// healthy returns the facts of a server without a problem.
func healthy() *Facts {
	return &Facts{
		Address: "redis.example.com:6379", Server: "redis.example.com:6379", Topology: cli.OneServer, User: "locks", TTL: 10 * time.Second, Required: rights.Locks("lockkeeper:"),
		At: time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC),
		Info: Info{
			"redis_version": "7.0.15", "redis_mode": "standalone", "role": "master", "cluster_enabled": "0",
			"maxmemory": "104857600", "maxmemory_policy": "noeviction", "used_memory": "1048576", "total_system_memory": "8589934592", "evicted_keys": "0",
			"aof_enabled": "1", "aof_last_write_status": "ok", "rdb_last_bgsave_status": "ok", "latest_fork_usec": "300",
			"connected_clients": "10", "maxclients": "10000", "db0": "keys=7,expires=7,avg_ttl=9000",
			"connected_slaves": "1", "slave0": "ip=10.0.0.2,port=6379,state=online,offset=100,lag=0",
		},
		Config: map[string]string{
			"appendfsync": "always", "save": "3600 1", "min-replicas-to-write": "1", "min-replicas-max-lag": "10", "timeout": "0", "tcp-keepalive": "300",
			"client-output-buffer-limit": "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60", "lua-time-limit": "5000",
			"protected-mode": "yes", "bind": "* -::*",
		},
		Network:     Network{TLS: true, Local: true},
		Clock:       Clock{Known: true, Ahead: 2 * time.Millisecond, Error: time.Millisecond},
		Latency:     Latency{N: 50, Median: 200 * time.Microsecond, Max: 3 * time.Millisecond},
		Permissions: Permissions{Known: true},
		Trials:      Trials{Lock: Trial{Ran: true}, Pause: Trial{Ran: true}, Replica: Trial{Ran: true}},
		Locks:       cli.LockFlags{FailoverPause: time.Minute},
		Replicas:    []Replica{{Address: "10.0.0.2:6379", State: "online", Clock: Clock{Known: true, Ahead: 4 * time.Millisecond, Error: time.Millisecond}}},
		Keys:        Keys{Known: true, Seen: 7, Total: 7, Locks: 3},
		Database:    &Database{Name: "postgres://flusher@db:5432/game", Version: "PostgreSQL 15.8", User: "flusher", Migrate: "lockkeeper flush migrate -f players.yaml"},
	}
}

// underSentinels adds two Sentinels that watch the server, and returns them.
func underSentinels(f *Facts) []SentinelView {
	view := SentinelView{Address: "a:26379", Primary: "10.0.0.1:6379", Others: 2, Quorum: 2, DownAfter: 500 * time.Millisecond}
	f.Topology, f.Primary, f.Sentinels = cli.Sentinel, "main", []SentinelView{view, view}
	f.Sentinels[1].Address = "b:26379"
	return f.Sentinels
}

// sick has changes to healthy facts, each with the finding that it has to cause.
var sick = []struct {
	check string
	level Level
	says  string // in any text of the finding
	make  func(*Facts)
}{
	{"topology", Note, "Sentinel: a primary at 10.0.0.1:6379 with 1 replica", func(f *Facts) { underSentinels(f) }},
	{"topology", Note, "each lock is stored on one primary", func(f *Facts) { f.Topology = cli.Cluster }},
	{"take", Note, "as soon as the server has a replica", func(f *Facts) {
		removeReplica(f)
		f.Takes, f.LacksWait, f.Config["min-replicas-to-write"] = true, true, "0"
	}},
	{"follow", Warning, "enable keyspace notifications", func(f *Facts) { followsWithoutTracking(f, flush.Hashes) }},
	{"follow", Note, "could not finish", func(f *Facts) {
		f.Follow = Follow{Sources: []flush.Source{flush.Hashes}, Err: context.DeadlineExceeded}
	}},
	{"lock", Serious, "could not renew a test lock: ERR no", func(f *Facts) { f.Trials.Lock = refusedTrial("renew", "ERR no") }},
	{"lock", Warning, "the error was transient", func(f *Facts) { f.Trials.Lock.Err = context.DeadlineExceeded }},
	{"failover", Serious, "remove the flag", func(f *Facts) { f.Trials.Pause = refusedTrial("acquire", "ERR no INFO") }},
	{"failover", Serious, "ACL SETUSER locks +info", func(f *Facts) { f.Trials.Pause = refusedTrial("acquire", "ERR ACL failure in script") }},
	{"failover", Serious, "can't detect a failover", func(f *Facts) { f.Trials.Pause.Warning = replication.ErrNoIdentity }},
	{"failover", Note, "the failover pause could not be tested", func(f *Facts) { f.Trials = Trials{} }},
	{"failover", Note, "can't detect this; nor that", func(f *Facts) { f.Unseen = []string{"this", "that"} }},
	{"replicas", Note, "does not list its replicas", func(f *Facts) { f.Replicas = nil; delete(f.Info, "slave0") }},
	{"failover", Note, "if the primary crashes", func(f *Facts) { f.Locks.FailoverPause = 0; delete(f.Info, "role") }},
	{"role", Serious, "'rediss://locks@10.0.0.1:1?skip_verify=true'", func(f *Facts) {
		f.Info["role"], f.Info["master_host"], f.Info["master_port"], f.Network.SkipsVerify = "slave", "10.0.0.1", "1", true
	}},
	{"cluster", Note, "the only primary", func(f *Facts) { f.Info["cluster_enabled"], f.HasAllKeys = "1", true }},
	{"settings", Note, "does not report aof_enabled, appendfsync", func(f *Facts) { delete(f.Info, "aof_enabled"); delete(f.Config, "appendfsync") }},
	{"commits", Note, "does not report", func(f *Facts) { f.Database.Settings.Hidden = []string{"fsync"} }},
	{"follow", Warning, "notify-keyspace-events Exgz", func(f *Facts) {
		followsWithoutTracking(f, flush.SortedSets)
		f.Config["notify-keyspace-events"] = "Ex"
	}},
	{"follow", Warning, "notify-keyspace-events Kghx", func(f *Facts) {
		f.Follow = Follow{Sources: []flush.Source{flush.Hashes}, State: flush.FollowState{Method: "notifications", Unheard: "expired fields"}}
		f.Config["notify-keyspace-events"], f.Info["valkey_version"] = "Kgh", "9.1.0"
	}},
	{"take", Note, "could not test", func(f *Facts) { f.Takes, f.WaitErr = true, errors.New("timeout") }},
	{"take", Serious, "ACL SETUSER locks +wait", func(f *Facts) { f.Takes, f.LacksWait = true, true }},
	{"sentinel", Serious, "lockkeeper doctor --redis rediss-sentinel://locks@redis.example.com:6379/main", func(f *Facts) {
		f.Info = Info{"sentinel_masters": "1", "master0": "name=main,status=ok,address=10.0.0.1:6379,slaves=2,sentinels=3"}
	}},
	{"sentinel", Warning, "the Sentinel at b:26379 is not responding: i/o timeout", func(f *Facts) { underSentinels(f)[1].Err = errors.New("i/o timeout") }},
	{"sentinel", Warning, "the Sentinel at b:26379 reports 10.0.0.2:6379 as the primary", func(f *Facts) { underSentinels(f)[1].Primary = "10.0.0.2:6379" }},
	{"sentinel", Warning, "failover is not possible: NOQUORUM (a:26379)", func(f *Facts) { underSentinels(f)[0].NoQuorum = errors.New("NOQUORUM") }},
	{"sentinel", Warning, "start the missing Sentinels", func(f *Facts) { underSentinels(f)[0].NoQuorum = errors.New("NOQUORUM") }},
	{"sentinel", Warning, "check sentinel-pass", func(f *Facts) {
		for i := range underSentinels(f) {
			f.Sentinels[i].NoQuorum, f.Sentinels[i].Others = errors.New("NOQUORUM"), 1
		}
	}},
	{"sentinel", Warning, "the primary has no replica", func(f *Facts) { underSentinels(f); removeReplica(f); f.Config["min-replicas-to-write"] = "0" }},
	{"sentinel", Warning, "only 2 Sentinels", func(f *Facts) { underSentinels(f)[0].Others = 1 }},
	{"sentinel", Warning, "SENTINEL SET main down-after-milliseconds 500", func(f *Facts) { underSentinels(f)[1].DownAfter = time.Second }},
	{"sentinel", Warning, "increase the lock TTL to at least 9s", func(f *Facts) { underSentinels(f); f.TTL = 8 * time.Second }},
	{"role", Serious, "replica of 10.0.0.1:6379", func(f *Facts) {
		f.Info["role"], f.Info["master_host"], f.Info["master_port"] = "slave", "10.0.0.1", "6379"
	}},
	{"failover", Note, "--failover-pause 42s, which blocks new locks for that long after such an event; --replicas 1", func(f *Facts) { f.Locks.FailoverPause = 0 }},
	{"failover", Note, "--failover-pause 25s", func(f *Facts) { f.Topology, f.Locks.FailoverPause, f.TTLGiven = cli.Cluster, f.TTL, true }},
	{"failover", Warning, "ACL SETUSER locks +wait", func(f *Facts) { underSentinels(f); f.LacksWait = true }},
	{"failover", Warning, "ACL SETUSER watch +sentinel|master +sentinel|replicas", func(f *Facts) { underSentinels(f)[0].HidesReplicas, f.SentinelUser = true, "watch" }},
	{"failover", Serious, "5s is shorter than the TTL of 10s", func(f *Facts) { f.Locks.FailoverPause, f.HasFile = 5*time.Second, true }},
	{"failover", Note, "--failover-pause 42s", func(f *Facts) { f.Locks.FailoverPause = 5 * time.Second }},
	{"topology", Note, "with an unknown number of replicas", func(f *Facts) { underSentinels(f); f.Info, f.Replicas = nil, nil }},
	{"lock", Serious, "ACL SETUSER locks +wait", func(f *Facts) {
		f.LacksWait, f.Locks.Replicas, f.Trials.Lock = true, 1, refusedTrial("acquire", "NOPERM")
	}},
	{"lock", Serious, "lower the value", func(f *Facts) { f.Trials.Lock.Err = &replication.TooFewError{} }},
	{"role", Serious, "two active primaries", func(f *Facts) { f.Info["role"] = "active-replica" }},
	{"cluster", Serious, "part of a Redis Cluster", func(f *Facts) { f.Info["cluster_enabled"] = "1" }},
	{"cluster", Serious, "serves 10000 of its 16384 slots (state fail)", func(f *Facts) {
		f.Info["cluster_enabled"], f.Cluster = "1", Info{"cluster_state": "fail", "cluster_slots_ok": "10000"}
	}},
	{"cluster", Serious, "the cluster serves 10000 of its 16384 slots", func(f *Facts) {
		f.Info["cluster_enabled"], f.Cluster, f.Topology = "1", Info{"cluster_state": "ok", "cluster_slots_ok": "10000"}, cli.Cluster
	}},
	{"cluster", Warning, "has no replica", func(f *Facts) {
		removeReplica(f)
		f.Info["cluster_enabled"], f.Topology, f.Config["min-replicas-to-write"] = "1", cli.Cluster, "0"
	}},
	{"cluster", Warning, "CONFIG SET cluster-node-timeout 1000", func(f *Facts) {
		f.Info["cluster_enabled"], f.Topology, f.Config["cluster-node-timeout"] = "1", cli.Cluster, "2000"
	}},
	{"version", Serious, "Redis 5.0.14 is too old", func(f *Facts) { f.Info["redis_version"] = "5.0.14" }},
	{"version", Warning, "KeyDB 6.3.4 implements", func(f *Facts) { f.Info["redis_version"], f.Info["mvcc_depth"] = "6.3.4", "0" }},
	{"version", Warning, "Dragonfly 1.24.0 implements", func(f *Facts) { f.Info["dragonfly_version"] = "df-v1.24.0" }},
	{"version", Warning, "Garnet 1.0.1 implements", func(f *Facts) { f.Info["garnet_version"] = "1.0.1" }},
	{"rights", Serious, "ACL SETUSER locks +zadd", func(f *Facts) { f.Permissions.Missing, f.Locks.FailoverPause = []string{"+zadd", "+info"}, 0 }},
	{"rights", Serious, "other permissions can't be checked", func(f *Facts) { f.Permissions.Missing = []string{"+eval"} }},
	{"rights", Warning, "waiters poll for the lock", func(f *Facts) { f.Permissions.Missing = []string{"+publish"} }},
	{"rights", Warning, "a dead waiter", func(f *Facts) { f.Permissions.Missing, f.Locks.FailoverPause = []string{"+info"}, 0 }},
	{"rights", Warning, "can't be listed", func(f *Facts) { f.Permissions.Missing = []string{"+scan"} }},
	{"rights", Serious, "lacks +scan", func(f *Facts) { f.Permissions.Missing, f.Flush = []string{"+scan"}, true }},
	{"rights", Serious, "Redis rejects Lua scripts: ERR no", func(f *Facts) { f.Permissions.Err = errors.New("ERR no") }},
	{"rights", Serious, "this server does not provide EVALSHA, GET (disabled", func(f *Facts) { f.Permissions.Unsupported = []string{"+evalsha", "+get", "+publish"} }},
	{"rights", Warning, "this server does not provide PUBLISH (disabled", func(f *Facts) { f.Permissions.Unsupported = []string{"+publish"} }},
	{"rights", Warning, "waiters poll for the lock", func(f *Facts) { f.Permissions.Unsupported = []string{"+subscribe"} }},
	{"rights", Note, "more permissions than Lockkeeper needs", func(f *Facts) { f.Network.Local = false }},
	{"eviction", Serious, "can evict any key", func(f *Facts) { f.Info["maxmemory_policy"] = "allkeys-lru" }},
	{"eviction", Serious, "never reaches the database", func(f *Facts) { f.Info["maxmemory_policy"], f.Flush = "allkeys-random", true }},
	{"eviction", Warning, "every lock has a TTL", func(f *Facts) { f.Info["maxmemory_policy"] = "volatile-lru" }},
	{"eviction", Serious, "has evicted 3 keys", func(f *Facts) { f.Info["maxmemory_policy"], f.Info["evicted_keys"] = "volatile-ttl", "3" }},
	{"eviction", Warning, "unrecognized eviction policy (optimistic-volatile)", func(f *Facts) { f.Info["maxmemory_policy"] = "optimistic-volatile" }},
	{"eviction", Warning, "unrecognized eviction policy (volatile-new)", func(f *Facts) { f.Info["maxmemory_policy"], f.Info["maxmemory"] = "volatile-new", "0" }},
	{"eviction", Serious, "has evicted 3 keys", func(f *Facts) { f.Info["maxmemory_policy"], f.Info["evicted_keys"] = "eviction", "3" }},
	{"eviction", Note, "does not report", func(f *Facts) { delete(f.Info, "maxmemory_policy") }},
	{"eviction", Note, "if maxmemory were set", func(f *Facts) { f.Info["maxmemory_policy"], f.Info["maxmemory"] = "allkeys-lru", "0" }},
	{"memory", Warning, "95.0 MiB of its 100.0 MiB", func(f *Facts) { f.Info["used_memory"] = "99614720" }},
	{"memory", Serious, "rejects new locks (OOM)", func(f *Facts) { f.Info["used_memory"] = "104857600" }},
	{"memory", Warning, "7.5 GiB of the 8.0 GiB", func(f *Facts) { f.Info["used_memory"], f.Info["maxmemory"] = "8053063680", "0" }},
	{"writes", Serious, "MISCONF", func(f *Facts) { f.Info["rdb_last_bgsave_status"], f.Trials = "err", Trials{} }},
	{"writes", Serious, "append-only file", func(f *Facts) { f.Info["aof_last_write_status"] = "err" }},
	{"writes", Warning, "snapshot failed", func(f *Facts) {
		f.Info["rdb_last_bgsave_status"], f.Config["stop-writes-on-bgsave-error"] = "err", "no"
	}},
	{"persistence", Note, "the last second or two", func(f *Facts) { f.Config["appendfsync"] = "everysec" }},
	{"persistence", Warning, "30 seconds", func(f *Facts) { f.Config["appendfsync"] = "no" }},
	{"persistence", Warning, "its last snapshot", func(f *Facts) { f.Info["aof_enabled"] = "0" }},
	{"persistence", Warning, "loses everything", func(f *Facts) { f.Info["aof_enabled"], f.Config["save"] = "0", "" }},
	{"persistence", Serious, "never reaches the database", func(f *Facts) { f.Info["aof_enabled"], f.Config["save"], f.Flush = "0", "", true }},
	{"replicas", Warning, "CONFIG SET min-replicas-to-write 1", func(f *Facts) { f.Config["min-replicas-to-write"] = "0" }},
	{"replicas", Warning, "add a second replica first", func(f *Facts) { f.Config["min-replicas-to-write"] = "0" }},
	{"failover", Note, "and after each planned failover", func(f *Facts) { underSentinels(f); f.Locks.FailoverPause = 0 }},
	{"replicas", Serious, "requires 1 replica but has 0 (NOREPLICAS)", removeReplica},
	{"replicas", Warning, "not up to date (wait_bgsave)", func(f *Facts) {
		f.Replicas = append(f.Replicas, Replica{Address: "10.0.0.3:6379", State: "wait_bgsave"})
	}},
	{"replicas", Warning, "has not responded for 40 s", func(f *Facts) {
		f.Replicas = append(f.Replicas, Replica{Address: "10.0.0.3:6379", State: "online", Lag: 40})
	}},
	{"clock", Warning, "3s ahead of this host's (+/- 1ms)", func(f *Facts) { f.Clock.Ahead, f.Replicas[0].Clock.Ahead = 3*time.Second, 3*time.Second }},
	{"clock", Warning, "3s behind this host's", func(f *Facts) { f.Clock.Ahead, f.Replicas[0].Clock.Ahead = -3*time.Second, -3*time.Second }},
	{"clock", Warning, "jumped by 500ms", func(f *Facts) { f.Clock.Stepped = 500 * time.Millisecond }},
	{"clock", Warning, "1h0m0s ahead of the server clock", func(f *Facts) { f.Keys.FenceAhead = time.Hour }},
	{"clock", Warning, "expire early", func(f *Facts) { f.Replicas[0].Clock.Ahead = 2 * time.Second }},
	{"clock", Warning, "of dead processes last longer", func(f *Facts) { f.Replicas[0].Clock.Ahead = -2 * time.Second }},
	{"latency", Serious, "every lock is lost", func(f *Facts) { f.TTL = 800 * time.Microsecond }},
	{"latency", Warning, "is 200µs, and the slowest of 50 requests took 3ms; the lock TTL is 10ms", func(f *Facts) { f.TTL = 10 * time.Millisecond }},
	{"latency", Warning, "move closer", func(f *Facts) { f.TTL, f.Latency.Ping = 10*time.Millisecond, 150*time.Microsecond }},
	{"stalls", Warning, "KEYS command took 3s (1m0s ago)", func(f *Facts) { f.Slowest = SlowCommand{"keys", 3 * time.Second, time.Minute} }},
	{"stalls", Note, "took 150ms", func(f *Facts) { f.Slowest = SlowCommand{"KEYS", 150 * time.Millisecond, time.Minute} }},
	{"stalls", Note, "was blocked for 400ms", func(f *Facts) { f.Info["latest_fork_usec"] = "400000" }},
	{"keys", Warning, `another program uses Lockkeeper's keys: "lockkeeper:a", "lockkeeper:b", "lockkeeper:c" and 2 more`, func(f *Facts) {
		for _, name := range []string{"a", "b", "c", "d", "e"} {
			f.Keys.WrongType.add("lockkeeper:" + name)
		}
	}},
	{"keys", Warning, `1 lock has no TTL: "lockkeeper:a"`, func(f *Facts) { f.Keys.NoTTL.add("lockkeeper:a") }},
	{"keys", Warning, "flush job players has no worker and 2 pending changes (oldest: 5m0s)", func(f *Facts) { f.Keys.UnattendedJobs = []UnattendedJob{{"players", 2, 5 * time.Minute}} }},
	{"keys", Note, "4000000 fencing token counters (about 572.2 MiB)", func(f *Facts) {
		f.Keys.Seen, f.Keys.Total, f.Keys.Counters = 1000, 5000000, Counters{800, 120000}
	}},
	{"password", Warning, "from other hosts without a password", func(f *Facts) { f.Network = Network{NoPassword: true} }},
	{"password", Serious, "from other hosts without a password", func(f *Facts) { f.Network = Network{NoPassword: true, Public: true} }},
	{"password", Warning, "protected-mode no", func(f *Facts) { f.Network.NoPassword, f.Config["protected-mode"] = true, "no" }},
	{"encryption", Note, "not encrypted", func(f *Facts) { f.Network = Network{} }},
	{"connections", Warning, "8500 of 10000", func(f *Facts) { f.Info["connected_clients"] = "8500" }},
	{"connections", Serious, "9900 of 10000", func(f *Facts) { f.Info["connected_clients"] = "9900" }},
	{"connections", Warning, "idle for 3 s", func(f *Facts) { f.Config["timeout"] = "3" }},
	{"connections", Warning, "add read_timeout=1s", func(f *Facts) { f.Advice = "add read_timeout=1s" }},
	{"subscriptions", Warning, "tcp-keepalive 0", func(f *Facts) { f.Config["tcp-keepalive"] = "0" }},
	{"subscriptions", Warning, "once 1024 bytes of messages are buffered", func(f *Facts) { f.Config["client-output-buffer-limit"] = "normal 0 0 0 pubsub 1024 0 0" }},
	{"scripts", Warning, "lua-time-limit 0", func(f *Facts) { f.Config["lua-time-limit"] = "0" }},
	{"settings", Note, "CONFIG was denied", func(f *Facts) { f.Config = nil }},
	{"settings", Note, "INFO was denied", func(f *Facts) { f.Info = nil }},
	{"database", Serious, "connection refused", func(f *Facts) { f.Database.OpenErr = errors.New("database x: connection refused") }},
	{"database", Serious, "file system (nfs)", func(f *Facts) { f.Database.Network = "nfs" }},
	{"database", Serious, "a different database: ABC", func(f *Facts) { f.Database.Previous = "ABC" }},
	{"tables", Serious, "flush migrate -f players.yaml", func(f *Facts) { f.Database.FenceErr = errors.New("no table") }},
	{"tables", Serious, "one; two", func(f *Facts) { f.Database.TablesErr = errors.Join(errors.New("one"), errors.New("two")) }},
	{"tables", Warning, `UPDATE privilege on "event"`, func(f *Facts) { f.Database.UnlockableTables.add("event") }},
	{"commits", Warning, "set fsync = on", func(f *Facts) {
		f.Database.Settings.Loose = []store.LooseSetting{{Now: "fsync = off", Safe: "fsync = on"}}
	}},
	{"sessions", Warning, `ALTER ROLE "flusher" SET`, func(f *Facts) { f.Database.Settings.IdleForever = true }},
	{"crontab", Warning, "from /etc/cron.d/reports", func(f *Facts) { f.CronFile = "/etc/cron.d/reports" }},
}

func followsWithoutTracking(f *Facts, source flush.Source) {
	f.Follow = Follow{Sources: []flush.Source{source}, Err: errors.New("keyspace notifications are off; CLIENT TRACKING fails: ERR unknown command")}
}

func refusedTrial(step, line string) Trial {
	return Trial{Ran: true, Step: step, Err: lockkeeper.NewReplyError(line)}
}

// removeReplica leaves a server that says that it has none.
func removeReplica(f *Facts) {
	f.Replicas, f.Info["connected_slaves"] = nil, "0"
	delete(f.Info, "slave0")
}

func TestHealthy(t *testing.T) {
	t.Parallel()
	facts := healthy()
	facts.Takes = true
	facts.Follow.Sources = []flush.Source{flush.Hashes}
	r := Diagnose(facts)
	var said []string
	for _, f := range r.Findings {
		said = append(said, f.Check)
		assert.Equal(t, f.Level, OK)
		assert.NotEqual(t, f.What, "")
		assert.Equal(t, f.Why, "")
	}
	for _, c := range checks {
		if !slices.Contains(said, c.id) && c.id != sentinelCheck && c.id != "crontab" {
			t.Errorf("%s says nothing", c.id)
		}
	}
	assert.Equal(t, r.Verdict, OK)
}

// TestSick: the right check reports each fault, and no other check does.
func TestSick(t *testing.T) {
	t.Parallel()
	found := make(map[string]bool)
	for _, tt := range sick {
		f := healthy()
		tt.make(f)
		r := Diagnose(f)
		assert.Equal(t, r.Verdict, tt.level, tt.check, tt.says)
		found[tt.check] = true
		worst := r.Findings[slices.IndexFunc(r.Findings, func(f Finding) bool { return f.Check == tt.check })]
		text := strings.Join(append([]string{worst.What, worst.Why, worst.Fix}, worst.Commands...), "\n")
		if worst.Level != tt.level || !strings.Contains(text, tt.says) || worst.Why == "" || worst.Fix == "" && worst.Commands == nil && worst.Check != "database" {
			t.Errorf("%s, %s: got %+v", tt.check, tt.says, worst)
		}
		for _, other := range r.Findings {
			if other.Check != tt.check && other.Level.rank() < Note.rank() {
				t.Errorf("%s, %s: %s complains too: %s", tt.check, tt.says, other.Check, other.What)
			}
		}
	}
	for _, c := range checks {
		if !found[c.id] {
			t.Errorf("no test has the check %s find anything", c.id)
		}
	}
}

// TestNothingKnown: without any facts, only the check "settings" reports something.
func TestNothingKnown(t *testing.T) {
	t.Parallel()
	for _, f := range Diagnose(&Facts{Required: rights.Locks(""), Network: Network{Local: true}}).Findings {
		if f.Level != OK && f.Check != "settings" {
			t.Errorf("%+v", f)
		}
	}
}

// TestDocumented: docs/operations/redis.md lists exactly the checks, in the same order.
func TestDocumented(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../../../docs/operations/redis.md")
	require.NoError(t, err)
	_, text, _ = bytes.Cut(text, []byte("\n## Doctor\n"))
	text, _, _ = bytes.Cut(text, []byte("\n## "))
	var listed, ids []string
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z`, ]+)` \\|").FindAllSubmatch(text, -1) {
		listed = append(listed, strings.Split(string(row[1]), "`, `")...)
	}
	for _, c := range checks {
		ids = append(ids, c.id)
	}
	if !slices.Equal(listed, ids) {
		t.Errorf("the document lists %q\nthere are %q", listed, ids)
	}
}

// TestSeveralServers: a finding on several servers appears once, with addresses unless it is about all.
func TestSeveralServers(t *testing.T) {
	t.Parallel()
	nodes := []*Facts{healthy(), healthy(), healthy()}
	for i, f := range nodes {
		f.Topology, f.Info["cluster_enabled"], f.Server = cli.Cluster, "1", fmt.Sprintf("10.0.0.%d:6379", i+1)
		f.Config["tcp-keepalive"] = "0"
		f.Info["used_memory"] = fmt.Sprint(1000 * i)
	}
	nodes[1].Info["maxmemory_policy"], nodes[2].Info["maxmemory_policy"] = "allkeys-lru", "allkeys-lru"
	said := make(map[string][]string)
	for _, f := range Diagnose(nodes...).Findings {
		said[f.Check] = append(said[f.Check], f.What)
	}
	for check, want := range map[string]string{"eviction": "10.0.0.2:6379, 10.0.0.3:6379: Redis can evict", "subscriptions": "Redis can't detect", "memory": "0 bytes"} {
		if len(said[check]) != 1 || !strings.HasPrefix(said[check][0], want) {
			t.Errorf("%s says %q, want one that begins with %q", check, said[check], want)
		}
	}
}

// TestManaged: for a service without CONFIG SET, the report names the settings instead of the commands.
func TestManaged(t *testing.T) {
	t.Parallel()
	f := healthy()
	f.Managed, f.Info["maxmemory_policy"] = true, "allkeys-lru"
	worst := Diagnose(f).Findings[0]
	assert.LessOrEqual(t, len(worst.Commands), 0)
	assert.Contains(t, worst.Fix, "; CONFIG SET is unavailable on this server, so set maxmemory-policy noeviction in")
}

func TestPrint(t *testing.T) {
	t.Parallel()
	f := healthy()
	f.Info["maxmemory_policy"], f.Config["appendfsync"], f.Config["tcp-keepalive"] = "allkeys-lru", "everysec", "0"
	f.Permissions.Missing = []string{"+zadd", "+publish"}
	f.Clock.Ahead, f.Replicas[0].Clock.Ahead = 3*time.Second, 3*time.Second
	f.Database.FenceErr = errors.New("flush: the database is not ready; apply the migration: sqlfence: there is no table lockkeeper_fence")
	for name, r := range map[string]struct {
		facts  *Facts
		width  int
		colour bool
	}{
		"plain.txt": {f, 80, false}, "terminal.txt": {f, 100, true}, "well.txt": {healthy(), 80, false},
	} {
		var b strings.Builder
		require.NoError(t, Diagnose(r.facts).Print(&b, r.width, r.colour))
		clitest.AssertGolden(t, name, b.String())
	}
}

func TestReplicaWithoutALink(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		priority, flags string
		linked, stops   bool
	}{{"100", "slave", false, true}, {"0", "slave", false, false}, {"100", "slave,s_down", false, false}, {"100", "slave", true, false}} {
		f := healthy()
		f.Info["run_id"] = "p"
		if !tt.linked {
			removeReplica(f)
		}
		for i := range underSentinels(f) {
			f.Sentinels[i].Watched = replication.View{Primary: replication.Watched{"ip": "10.0.0.1", "port": "6379", "runid": "p"}, Replicas: []replication.Watched{{
				"ip": "10.0.0.2", "port": "6379", "runid": "r", "flags": tt.flags, "slave-priority": tt.priority, "down-after-milliseconds": "500",
				"master-host": "10.0.0.1", "master-port": "6379", "master-link-status": "err", "master-link-down-time": "1000",
			}}}
		}
		found := checkSentinels(f)
		require.Len(t, found, 1)
		assert.Equal(t, found[0].Level == Serious, tt.stops)
		assert.Equal(t, strings.Contains(found[0].What, "10.0.0.2:6379"), tt.stops)
	}
}

func TestNoPromiseWithoutTheRights(t *testing.T) {
	t.Parallel()
	f := healthy()
	underSentinels(f)
	for _, f.LacksWait = range []bool{false, true} {
		why := checkTopology(f)[0].Why
		assert.NotEqual(t, strings.Contains(why, "keeps all locks"), f.LacksWait, "the user lacks WAIT", why)
	}
}
