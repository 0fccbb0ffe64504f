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
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/rights"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Patient is a server to examine.
type Patient struct {
	Redis    *redis.Client
	Server   *redis.Options  // for direct connections to the server; nil takes those of Redis
	Conn     lockkeeper.Conn // to the server, or to all nodes of its cluster
	Node     lockkeeper.Conn // to this node of a cluster; nil takes Conn
	Topology cli.Topology
	Address  string        // as the report shows it
	Prefix   string        // of Lockkeeper's keys
	TTL      time.Duration // of the locks
	Use      rights.Requirements
	Flush    bool
	Takes    bool // the flush has mappings with take
	Locks    cli.LockFlags
	TTLGiven bool
	HasFile  bool

	scriptKeys []string // see findScriptKeys
}

// Time limits. A healthy server needs only a fraction of them.
const (
	lookMost    = 8 * time.Second        // for all facts of a server; the remaining ones stay unknown
	askMost     = 2 * time.Second        // for one fact
	compareMost = 400 * time.Millisecond // for latency and clocks
	scanMost    = 600 * time.Millisecond
	replicaMost = 500 * time.Millisecond // for all replicas together
)

// settings are the ones that the checks need.
var settings = []string{
	"appendfsync", "save", "stop-writes-on-bgsave-error", "min-replicas-to-write", "min-replicas-max-lag", "timeout",
	"tcp-keepalive", "client-output-buffer-limit", "lua-time-limit", "protected-mode", "bind", "maxclients", "cluster-node-timeout",
	"notify-keyspace-events",
}

// Look reads all facts of a server once, and changes no data there. It returns an error of the Conn if
// the server is silent, or refuses every request.
func Look(ctx context.Context, p Patient) (*Facts, error) {
	if p.Server == nil {
		p.Server = p.Redis.Options()
	}

	if p.Node == nil {
		p.Node = p.Conn
	}

	f := &Facts{Address: p.Address, Server: p.Server.Addr, Topology: p.Topology, At: time.Now().UTC().Truncate(time.Second), TTL: p.TTL, Use: p.Use, Flush: p.Flush, Takes: p.Takes}
	f.User, f.Locks, f.TTLGiven, f.HasFile = cmp.Or(p.Server.Username, "default"), p.Locks, p.TTLGiven, p.HasFile
	if err := p.ask(ctx, func(ctx context.Context) (err error) {
		p.scriptKeys, err = p.findScriptKeys(ctx, p.Node)
		return err
	}); isHopeless(err) {
		return nil, err
	}

	_ = p.ask(ctx, func(ctx context.Context) error { // if the server refuses, f.Info stays nil
		text, err := p.Redis.Info(ctx).Result()
		if err == nil {
			f.Info = ParseInfo(text)
		}

		return err
	})
	if f.Info.isSentinel() {
		return f, nil
	}

	looking, cancel := context.WithTimeout(ctx, lookMost)
	defer cancel()

	for _, look := range []func(context.Context, *Facts) error{
		p.network, p.config, p.cluster, p.latency, p.slowest, p.rights, p.tryAsking, p.channelRights, p.tryWait, p.keys, p.replicas,
		p.findShards, p.unseen, p.waitAsWorker,
	} {
		_ = p.ask(looking, func(ctx context.Context) error { return look(ctx, f) })
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}

	return f, nil
}

// findScriptKeys runs a script that uses no key, and returns the keys that it had to name: none, or one for proxies
// and ElastiCache Serverless. None comes first, since a node of a cluster or a user's rights may refuse a key.
func (p *Patient) findScriptKeys(ctx context.Context, conn lockkeeper.Conn) (keys []string, err error) {
	if _, err = conn.Eval(ctx, "return 1", nil, nil); err == nil {
		return nil, nil
	}

	keys = []string{p.Prefix + "doctor"}
	if _, withKey := conn.Eval(ctx, "return 1", keys, nil); withKey != nil {
		return nil, err
	}

	return keys, nil
}

// findShards finds out whether several servers are behind one address.
func (p *Patient) findShards(ctx context.Context, f *Facts) error {
	if p.Topology != cli.OneServer {
		return nil
	}

	spread, err := script.FindSpread(ctx, p.Conn, p.Prefix)
	f.IsSharded = spread == script.OnSeveralServers
	return err
}

// unseen reads INFO as the worker of a flush does.
func (p *Patient) unseen(ctx context.Context, f *Facts) error {
	if !p.Flush {
		return nil
	}

	reply, err := p.Node.Eval(ctx, infoScript, p.scriptKeys, flushstate.ServerSections)
	if text, isText := reply.(string); isText {
		f.Unseen = flushstate.ParseServer(text, time.Now().UnixMicro()).Unseen()
	}

	return err
}

// ask limits the time of a request.
func (p *Patient) ask(ctx context.Context, request func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, askMost)
	defer cancel()

	return request(ctx)
}

// isHopeless reports whether other requests would fail too: the server is silent, or refuses all.
func isHopeless(err error) bool {
	var reply *lockkeeper.ReplyError
	if !errors.As(err, &reply) {
		return err != nil
	}

	return slices.Contains([]string{"WRONGPASS", "DENIED", "LOADING", "BUSY"}, reply.Code) ||
		script.NeedsLogin(reply.Message) || script.HasTooManyClients(reply.Message)
}

func (p *Patient) network(ctx context.Context, f *Facts) error {
	o := p.Server
	f.Network = Network{Local: o.Network == "unix", TLS: o.TLSConfig != nil, Open: o.Password == "" && o.CredentialsProvider == nil}
	f.Network.SkipsVerify = o.TLSConfig != nil && o.TLSConfig.InsecureSkipVerify
	host, _, err := net.SplitHostPort(o.Addr)
	if err != nil || f.Network.Local {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, replicaMost)
	defer cancel()

	addresses, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	f.Network.Local = len(addresses) > 0
	for _, a := range addresses {
		f.Network.Local = f.Network.Local && a.IP.IsLoopback()
		f.Network.Public = f.Network.Public || isPublic(a.IP)
	}

	return err
}

// isPublic reports whether an address may be reachable from the internet.
func isPublic(ip net.IP) bool {
	carrierNAT := net.IPNet{IP: net.IPv4(100, 64, 0, 0), Mask: net.CIDRMask(10, 32)} // RFC 6598
	return ip.IsGlobalUnicast() && !ip.IsPrivate() && !carrierNAT.Contains(ip)
}

// config reads the settings. Before Redis 7, CONFIG GET takes only one name. None of the settings is a
// password.
func (p *Patient) config(ctx context.Context, f *Facts) error {
	pipe := p.Redis.Pipeline()
	for _, name := range settings {
		pipe.ConfigGet(ctx, name)
	}

	replies, err := pipe.Exec(ctx)
	found := make(map[string]string)
	for _, reply := range replies {
		if one, ok := reply.(*redis.MapStringStringCmd); ok && one.Err() == nil {
			maps.Copy(found, one.Val())
		}
	}

	if len(found) > 0 {
		f.Config = found
	}

	// Without arguments, CONFIG SET changes nothing. A server that has the command complains about the missing
	// arguments or a missing right.
	set := p.Redis.Do(ctx, "CONFIG", "SET").Err()
	f.Managed = set != nil && !script.Denied(set.Error()) && !strings.Contains(set.Error(), "wrong number of arguments")
	return err
}

func (p *Patient) cluster(ctx context.Context, f *Facts) error {
	if f.Info["cluster_enabled"] != "1" {
		return nil
	}

	text, err := p.Redis.ClusterInfo(ctx).Result()
	f.Cluster = ParseInfo(text)
	return err
}

// slowest finds the slowest command of the last day in the server's slow log, which may not go back so far.
func (p *Patient) slowest(ctx context.Context, f *Facts) error {
	entries, err := p.Redis.SlowLogGet(ctx, 128).Result()
	now := time.Now().Add(f.Clock.Ahead)
	for _, entry := range entries {
		ago := max(0, now.Sub(entry.Time)).Truncate(time.Second)
		if entry.Duration > f.Slowest.Took && ago < 24*time.Hour && len(entry.Args) > 0 {
			f.Slowest = Slow{strings.ToUpper(entry.Args[0]), entry.Duration, ago} // the arguments may be secret
		}
	}

	return err
}

// rights finds missing rights and commands. They stay unknown if the server is silent, or refuses for a
// temporary reason.
func (p *Patient) rights(ctx context.Context, f *Facts) error {
	lack, err := rights.Missing(ctx, p.Conn, p.Use, trialName())
	var reply *lockkeeper.ReplyError
	f.Rights = Rights{Known: err == nil || errors.As(err, &reply) && !reply.Transient(), Missing: lack.Denied, Gone: lack.Unsupported, Refusal: err}
	return err
}

// tryAsking checks the permission for ASKING, which a cluster client sends by itself to follow a slot migration.
func (p *Patient) tryAsking(ctx context.Context, f *Facts) error {
	if !slices.Contains(p.Use.Commands, "asking") {
		return nil
	}

	err := p.Redis.Do(ctx, "ASKING").Err()
	if err != nil && script.Denied(err.Error()) {
		f.Rights.Missing = append(f.Rights.Missing, "+asking")
	}

	return err
}

// trialName returns a name for keys and channels that no program uses.
func trialName() string { return "doctor:" + strings.ToLower(rand.Text()[:10]) }

// channelRights finds out whether the server has rights to channels. They came with Redis 6.2, and so did HELLO without
// arguments, which also a user without INFO may send: https://redis.io/docs/latest/commands/hello/
func (p *Patient) channelRights(ctx context.Context, f *Facts) error {
	if f.Info["redis_version"] != "" {
		f.NoChannelRights = strings.HasPrefix(f.Info["redis_version"], "6.0.")
		return nil
	}

	err := p.Redis.Do(ctx, "HELLO").Err()
	f.NoChannelRights = err != nil && strings.Contains(err.Error(), "wrong number of arguments")
	return err
}

// replicas reads the clocks of the primary's replicas, with the user and the password for the primary.
func (p *Patient) replicas(ctx context.Context, f *Facts) error {
	f.Replicas = f.Info.replicas()
	ctx, cancel := context.WithTimeout(ctx, replicaMost)
	defer cancel()

	var asked sync.WaitGroup
	defer asked.Wait()

	for i := range f.Replicas[:min(len(f.Replicas), 8)] {
		r := &f.Replicas[i]
		asked.Go(func() {
			o := *p.Server
			o.Addr, o.Dialer, o.PoolSize, o.MinIdleConns = r.Address, nil, 1, 0
			rdb := redis.NewClient(&o)
			defer rdb.Close()

			r.Clock, _ = compare(ctx, 10, func(ctx context.Context) (time.Time, error) { return rdb.Time(ctx).Result() })
		})
	}

	return nil
}

// lookAtAll reads the facts of each primary, and asks the Sentinels. p has the settings that are the
// same for all servers.
func lookAtAll(ctx context.Context, s *cli.Server, p Patient) ([]*Facts, error) {
	p.Address, p.Topology = s.Address, s.Topology()
	if p.Topology == cli.Sentinel || p.Locks.Replicas > 0 {
		p.Use = p.Use.And(rights.Requirements{Commands: []string{"wait"}})
	}

	asking, cancel := context.WithTimeout(ctx, askMost)
	defer cancel()

	if _, err := p.findScriptKeys(asking, s.Conn); isHopeless(err) || (err != nil && s.CheckURL() != nil) {
		return nil, err
	}

	nodes, err := s.Primaries(asking)
	if err != nil {
		return nil, err
	}

	views := askSentinels(asking, s)
	_, primary := s.Sentinels()
	all, errs := make([]*Facts, len(nodes)), make([]error, len(nodes))
	places := make(chan struct{}, 8) // servers that are asked at the same time
	var looks sync.WaitGroup
	for i, node := range nodes {
		one := p
		one.Redis, one.Server = node, s.Options()
		switch {
		case p.Topology == cli.Cluster:
			one.Server.Addr = node.Options().Addr
			one.Node = goredisconn.New(node)
		case len(views) > 0:
			one.Server.Addr = primaryOf(views)
		}

		looks.Go(func() {
			places <- struct{}{}
			defer func() { <-places }()

			all[i], errs[i] = Look(ctx, one)
		})
	}

	looks.Wait()
	for i, facts := range all {
		if errs[i] != nil {
			return nil, errs[i]
		}

		facts.Sentinels, facts.Primary, facts.Advice = views, primary, s.Conn.TimeoutAdvice(p.TTL)
		facts.SentinelUser = s.SentinelUser()
	}

	return all, nil
}

// askSentinels asks the Sentinels in the URL.
func askSentinels(ctx context.Context, s *cli.Server) (views []SentinelView) {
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
			quorum, _ := Info(state).number("quorum")
			downAfter, _ := Info(state).number("down-after-milliseconds")
			view.Primary, view.Others, view.Quorum = net.JoinHostPort(state["ip"], state["port"]), int(others), int(quorum)
			view.DownAfter = time.Duration(downAfter) * time.Millisecond
			view.NoQuorum = c.CkQuorum(ctx, primary).Err()
			return nil
		})
		views = append(views, view)
	}

	return views
}
