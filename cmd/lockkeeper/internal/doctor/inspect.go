package doctor

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/acl"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Target is a server to inspect.
type Target struct {
	Redis  *redis.Client
	Server *redis.Options  // options for direct connections; defaults to Redis.Options()
	Conn   lockkeeper.Conn // to the server, or to all nodes of its cluster
	Node   lockkeeper.Conn // to this cluster node only; defaults to Conn
	Setup

	scriptKeys []string // see findScriptKeys
}

// Time limits. A healthy server needs only a fraction of them.
const (
	inspectTimeout = 8 * time.Second        // per server; facts not collected by then stay unknown
	requestTimeout = 2 * time.Second        // for one fact
	maxSampleTime  = 400 * time.Millisecond // for latency and clocks
	maxScanTime    = 600 * time.Millisecond
	replicaTimeout = 500 * time.Millisecond // for all replicas together
)

// settings lists the CONFIG parameters that the checks use.
var settings = []string{
	"appendfsync", "save", "stop-writes-on-bgsave-error", "min-replicas-to-write", "min-replicas-max-lag", "timeout",
	"tcp-keepalive", "client-output-buffer-limit", "lua-time-limit", "protected-mode", "bind", "maxclients",
	"cluster-node-timeout", "notify-keyspace-events",
}

// Inspect collects a server's facts without modifying its data. It returns the Conn's error if the server is
// unresponsive or rejects all requests.
func Inspect(ctx context.Context, t Target) (*Facts, error) {
	if t.Server == nil {
		t.Server = t.Redis.Options()
	}

	t.Node = cmp.Or(t.Node, t.Conn)
	f := &Facts{
		Setup:  t.Setup,
		At:     time.Now().UTC().Truncate(time.Second),
		Server: t.Server.Addr,
		User:   cmp.Or(t.Server.Username, "default"),
	}
	keysCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	keys, err := t.findScriptKeys(keysCtx, t.Node)
	if isFatal(err) {
		return nil, err
	}
	t.scriptKeys = keys

	f.collect(ctx, t.info)
	if f.Info.isSentinel() {
		return f, nil
	}

	inspectCtx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	for _, read := range []collector{
		t.network, t.config, t.cluster, t.latency, t.slowest, t.permissions, t.tryAsking, t.channelACLs,
		t.tryWait, t.keys, t.replicas, t.findShards, t.hiddenInfo, t.waitAsWorker,
	} {
		f.collect(inspectCtx, read)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}

	return f, nil
}

// findScriptKeys returns the keys that a script must declare even if it uses none. Proxies and ElastiCache Serverless
// require one. It tries without a key first, because a cluster node or an ACL may reject the key.
func (t *Target) findScriptKeys(ctx context.Context, conn lockkeeper.Conn) (keys []string, err error) {
	if _, err = conn.Eval(ctx, "return 1", nil, nil); err == nil {
		return nil, nil
	}

	keys = []string{t.Prefix + "doctor"}
	if _, withKey := conn.Eval(ctx, "return 1", keys, nil); withKey != nil {
		return nil, err
	}

	return keys, nil
}

// findShards detects a proxy that shards keys across several servers.
func (t *Target) findShards(ctx context.Context, f *Facts) {
	if t.Topology != cli.OneServer {
		return
	}

	spread, _ := script.FindSpread(ctx, t.Conn, t.Prefix)
	f.IsSharded = spread == script.OnSeveralServers
}

// hiddenInfo reads INFO from a script, as a flush worker does, and records what the worker couldn't detect.
func (t *Target) hiddenInfo(ctx context.Context, f *Facts) {
	if !t.Flush {
		return
	}

	reply, _ := t.Node.Eval(ctx, infoScript, t.scriptKeys, flushstate.ServerSections)
	if text, isText := reply.(string); isText {
		f.Unseen = flushstate.ParseServer(text, time.Now().UnixMicro()).Unseen()
	}
}

// A collector adds to a server's facts. Those that it can't read stay unknown.
type collector func(context.Context, *Facts)

// collect calls read with a context that expires after requestTimeout.
func (f *Facts) collect(ctx context.Context, read collector) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	read(ctx, f)
}

func (t *Target) info(ctx context.Context, f *Facts) {
	text, err := t.Redis.Info(ctx).Result()
	if err == nil {
		f.Info = flushstate.ParseInfo(text)
	}
}

// isFatal reports whether err means that the server is unresponsive or rejects all requests.
func isFatal(err error) bool {
	var reply *lockkeeper.ReplyError
	if !errors.As(err, &reply) {
		return err != nil
	}

	return slices.Contains([]string{"WRONGPASS", "DENIED", "LOADING", "BUSY"}, reply.Code) ||
		script.NeedsLogin(reply.Message) || script.HasTooManyClients(reply.Message)
}

func (t *Target) network(ctx context.Context, f *Facts) {
	o := t.Server
	f.Network = Network{
		Local:       o.Network == "unix",
		TLS:         o.TLSConfig != nil,
		NoPassword:  o.Password == "" && o.CredentialsProvider == nil,
		SkipsVerify: o.TLSConfig != nil && o.TLSConfig.InsecureSkipVerify,
	}
	host, _, err := net.SplitHostPort(o.Addr)
	if err != nil || f.Network.Local {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()

	addresses, _ := net.DefaultResolver.LookupIPAddr(ctx, host)
	f.Network.Local = len(addresses) > 0
	for _, a := range addresses {
		f.Network.Local = f.Network.Local && a.IP.IsLoopback()
		f.Network.Public = f.Network.Public || isPublic(a.IP)
	}
}

// isPublic reports whether an address may be reachable from the internet.
func isPublic(ip net.IP) bool {
	carrierNAT := net.IPNet{IP: net.IPv4(100, 64, 0, 0), Mask: net.CIDRMask(10, 32)} // RFC 6598
	return ip.IsGlobalUnicast() && !ip.IsPrivate() && !carrierNAT.Contains(ip)
}

// config reads the settings. Before Redis 7, CONFIG GET takes only one name. None of the settings is a
// password.
func (t *Target) config(ctx context.Context, f *Facts) {
	pipe := t.Redis.Pipeline()
	for _, name := range settings {
		pipe.ConfigGet(ctx, name)
	}

	replies, _ := pipe.Exec(ctx) // each reply has its own error
	found := make(map[string]string)
	for _, reply := range replies {
		if one, ok := reply.(*redis.MapStringStringCmd); ok && one.Err() == nil {
			maps.Copy(found, one.Val())
		}
	}

	if len(found) > 0 {
		f.Config = found
	}

	// CONFIG SET without arguments is harmless. If the command exists, it fails with an arity or permission error.
	set := t.Redis.Do(ctx, "CONFIG", "SET").Err()
	f.Managed = set != nil && !script.Denied(set.Error()) && !strings.Contains(set.Error(), "wrong number of arguments")
}

func (t *Target) cluster(ctx context.Context, f *Facts) {
	if f.Info["cluster_enabled"] != "1" {
		return
	}

	text, _ := t.Redis.ClusterInfo(ctx).Result()
	f.Cluster = flushstate.ParseInfo(text)
}

// slowest finds the slowest command of the last 24 hours, as far as the slow log covers them.
func (t *Target) slowest(ctx context.Context, f *Facts) {
	entries, _ := t.Redis.SlowLogGet(ctx, 128).Result()
	now := time.Now().Add(f.Clock.Ahead)
	for _, entry := range entries {
		ago := max(0, now.Sub(entry.Time)).Truncate(time.Second)
		if entry.Duration > f.Slowest.Took && ago < 24*time.Hour && len(entry.Args) > 0 {
			f.Slowest = SlowCommand{strings.ToUpper(entry.Args[0]), entry.Duration, ago} // the arguments may be secret
		}
	}
}

// permissions finds missing permissions and commands. They stay unknown if the server is unresponsive or returns a
// transient error.
func (t *Target) permissions(ctx context.Context, f *Facts) {
	lack, err := acl.Missing(ctx, t.Conn, t.Required, trialName())
	var reply *lockkeeper.ReplyError
	wasRejected := errors.As(err, &reply) && !reply.Transient()
	f.Permissions = Permissions{
		Known:       err == nil || wasRejected,
		Missing:     lack.Denied,
		Unsupported: lack.Unsupported,
		Err:         err,
	}
}

// tryAsking checks the permission for ASKING, which a cluster client sends by itself to follow a slot migration.
func (t *Target) tryAsking(ctx context.Context, f *Facts) {
	if !slices.Contains(t.Required.Commands, "asking") {
		return
	}

	err := t.Redis.Do(ctx, "ASKING").Err()
	if err != nil && script.Denied(err.Error()) {
		f.Permissions.Missing = append(f.Permissions.Missing, "+asking")
	}
}

// trialName returns a random name for test keys and channels.
func trialName() string { return "doctor:" + strings.ToLower(rand.Text()[:10]) }

// channelACLs detects whether the server supports channel permissions, which Redis 6.2 added. If INFO doesn't give the
// version, it tries HELLO without arguments, which was added in the same release:
// https://redis.io/docs/latest/commands/hello/
func (t *Target) channelACLs(ctx context.Context, f *Facts) {
	if f.Info["redis_version"] != "" {
		f.NoChannelACLs = strings.HasPrefix(f.Info["redis_version"], "6.0.")
		return
	}

	err := t.Redis.Do(ctx, "HELLO").Err()
	f.NoChannelACLs = err != nil && strings.Contains(err.Error(), "wrong number of arguments")
}

// replicas lists the replicas and measures their clocks, using the primary's credentials.
func (t *Target) replicas(ctx context.Context, f *Facts) {
	f.Replicas = f.Info.replicas()
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()

	var wg sync.WaitGroup
	defer wg.Wait()

	for i := range f.Replicas[:min(len(f.Replicas), 8)] {
		r := &f.Replicas[i]
		wg.Go(func() {
			o := *t.Server
			o.Addr, o.Dialer, o.PoolSize, o.MinIdleConns = r.Address, nil, 1, 0
			rdb := redis.NewClient(&o)
			defer rdb.Close()

			serverTime := func(ctx context.Context) (time.Time, error) { return rdb.Time(ctx).Result() }
			r.Clock, _ = measureClock(ctx, 10, serverTime)
		})
	}
}

// inspectAll inspects every primary and queries the Sentinels. t holds the settings common to all servers.
func inspectAll(ctx context.Context, s *cli.Server, t Target) ([]*Facts, error) {
	t.Address, t.Topology = s.Address, s.Topology()
	if t.Topology == cli.Sentinel || t.Locks.Replicas > 0 {
		t.Required = t.Required.And(acl.Requirements{Commands: []string{"wait"}})
	}

	queryCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	if _, err := t.findScriptKeys(queryCtx, s.Conn); isFatal(err) || (err != nil && s.CheckURL() != nil) {
		return nil, err
	}

	nodes, err := s.Primaries(queryCtx)
	if err != nil {
		return nil, err
	}

	views := querySentinels(queryCtx, s)
	all, errs := make([]*Facts, len(nodes)), make([]error, len(nodes))
	semaphore := make(chan struct{}, 8) // limits concurrent inspections
	var wg sync.WaitGroup
	for i, node := range nodes {
		one := t
		one.Redis, one.Server = node, s.Options()
		switch {
		case t.Topology == cli.Cluster:
			one.Server.Addr = node.Options().Addr
			one.Node = goredisconn.New(node)
		case len(views) > 0:
			one.Server.Addr = primaryOf(views)
		}

		wg.Go(func() {
			semaphore <- struct{}{}
			defer func() { <-semaphore }()

			all[i], errs[i] = Inspect(ctx, one)
		})
	}

	wg.Wait()
	for i, facts := range all {
		if errs[i] != nil {
			return nil, errs[i]
		}

		facts.Sentinels = views
		facts.Advice = s.Conn.TimeoutAdvice(t.TTL)
		facts.SentinelUser = s.SentinelUser()
	}

	return all, nil
}

// querySentinels queries each Sentinel in the URL.
func querySentinels(ctx context.Context, s *cli.Server) (views []SentinelView) {
	addresses, primary := s.Sentinels()
	for _, address := range addresses {
		view := SentinelView{Address: address}
		view.Err = s.AskSentinel(address, func(c *redis.SentinelClient) error {
			state, err := c.Master(ctx, primary).Result()
			refusal := err
			if err == nil {
				var replicas []map[string]string
				replicas, refusal = c.Replicas(ctx, primary).Result()
				view.Watched.Primary = state
				for _, replica := range replicas {
					view.Watched.Replicas = append(view.Watched.Replicas, replica)
				}
			}

			view.HidesReplicas = refusal != nil && script.Denied(refusal.Error())
			if err != nil {
				return err
			}

			others, _ := Info(state).number("num-other-sentinels")
			downAfter, _ := Info(state).number("down-after-milliseconds")
			view.Primary = net.JoinHostPort(state["ip"], state["port"])
			view.Others = int(others)
			view.DownAfter = time.Duration(downAfter) * time.Millisecond
			view.NoQuorum = c.CkQuorum(ctx, primary).Err()
			return nil
		})
		views = append(views, view)
	}

	return views
}
