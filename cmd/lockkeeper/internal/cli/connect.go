package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Timeouts are short if another server can answer instead: each request to a silent server costs the
// whole timeout.
const (
	oneServerTimeout = 3 * time.Second
	serverTimeout    = time.Second
	sentinelTimeout  = 300 * time.Millisecond
)

// A Server is a connection to Redis: to one server, to the primary that Sentinels name, or to the
// primaries of a cluster.
type Server struct {
	Redis   redis.UniversalClient
	Conn    *Conn
	Address string // for people, without a password

	*target
	flags               *redisFlags
	connections         *connections
	sentinelLogin       login
	sentinelTimeout     time.Duration // for an answer of a Sentinel
	sentinelDialTimeout time.Duration
}

// A Conn is a connection that gives its advice in terms of the URL of Redis.
type Conn struct {
	*goredisconn.Conn
	readTimeout time.Duration
	sentinel    *lockkeeper.Sentinel // nil unless the URL names Sentinels
}

// Adapter implements gate.Wrapper.
func (c *Conn) Adapter() script.Runner { return c.Conn }

// TimeoutAdvice implements lockkeeper.TimeoutAdviser.
func (c *Conn) TimeoutAdvice(ttl time.Duration) string {
	switch {
	case c.Conn.TimeoutAdvice(ttl) == "":
		return ""
	case c.readTimeout < 0 || c.readTimeout > serverTimeout:
		return fmt.Sprintf("lower read_timeout in the Redis URL to %s", serverTimeout)
	}

	return "give the locks a longer TTL"
}

func (s *Server) Close() { _ = s.Redis.Close() } // no request is in flight any more

// target reads the flags and the environment. A password file wins over the URL, and the URL over the
// environment.
func (a *App) target() (*target, error) {
	t, err := parseRedis(a.redis.urls)
	if err != nil {
		return nil, err
	}

	t.userOnly = t.server.Username != "" && t.server.Password == ""
	password := cmp.Or(t.server.Password, textfile.Password(a.Env[envPassword]))
	t.login, err = newLogin(t.server.Username, password, passwordFlag, a.redis.passwordFile)
	if err != nil {
		return nil, err
	}

	_, t.server.Password = t.login.credentials()
	if t.login.file != nil {
		t.server.CredentialsProvider = t.login.credentials
	}

	return t, a.redis.setTLS(t)
}

// OnCluster reports whether the URL of Redis names a cluster.
func (a *App) OnCluster() bool {
	t, err := parseRedis(a.redis.urls)
	return err == nil && t.topology == Cluster
}

// Connect makes a client from the flags. It sends nothing.
func (a *App) Connect() (*Server, error) {
	t, err := a.target()
	if err = cmp.Or(err, a.Locks.check()); err != nil {
		return nil, err
	}

	if a.redis.caFile != "" && t.server.TLSConfig.InsecureSkipVerify {
		a.Log.Warn("skip_verify in the Redis URL disables certificate verification; remove it for --" + caFlag + " to take effect")
	}

	s := &Server{target: t, Address: t.String(), flags: &a.redis}
	sentinelPassword := textfile.Password(a.Env[envSentinelPassword])
	s.sentinelLogin, err = newLogin(a.redis.sentinelUser, sentinelPassword, sentinelPasswordFlag, a.redis.sentinelPasswordFile)
	if err != nil {
		return nil, err
	}

	o := t.server
	o.ContextTimeoutEnabled = true
	o.DisableIdentity = true // saves each new connection a round trip
	o.MaxRetries = -1        // the caller decides about retries
	o.DialerRetries = 1      // likewise
	// Timeouts in the URL are for a slow network, where connecting takes several round trips.
	s.sentinelTimeout = max(o.ReadTimeout, sentinelTimeout)
	s.sentinelDialTimeout = max(o.DialTimeout, s.sentinelTimeout)
	if o.DialTimeout <= 0 {
		o.DialTimeout = max(3*o.ReadTimeout, serverTimeout)
		if t.topology == OneServer {
			o.DialTimeout = max(o.ReadTimeout, oneServerTimeout)
		}
	}

	if o.ConnMaxIdleTime == 0 {
		o.ConnMaxIdleTime = time.Minute // a firewall may drop idle connections, and each would cost a request
	}

	if t.topology != OneServer {
		o.ReadTimeout = cmp.Or(o.ReadTimeout, serverTimeout)
		o.WriteTimeout = cmp.Or(o.WriteTimeout, serverTimeout)
	}

	s.connections = newConnections(o.ConnMaxIdleTime)
	switch t.topology {
	case Cluster:
		s.Redis = s.newClusterClient(s.several().Cluster())
	case Sentinel:
		s.Redis = s.newFailoverClient(s.several().Failover())
	default:
		o.Dialer = s.connections.track(redis.NewDialer(o))
		s.Redis = redis.NewClient(o)
	}

	s.Conn = &Conn{goredisconn.New(s.Redis), o.ReadTimeout, s.sentinelConfig()}
	return s, nil
}

// several returns the options of a client for several servers.
func (s *Server) several() *redis.UniversalOptions {
	o := s.server
	return &redis.UniversalOptions{
		Addrs: s.hosts, MasterName: s.primary,
		Username: o.Username, Password: o.Password, CredentialsProvider: o.CredentialsProvider, DB: o.DB, TLSConfig: o.TLSConfig,
		ClientName: o.ClientName, Protocol: o.Protocol, DisableIdentity: o.DisableIdentity,
		MaxRetries: o.MaxRetries, DialerRetries: o.DialerRetries, ContextTimeoutEnabled: o.ContextTimeoutEnabled,
		DialTimeout: o.DialTimeout, ReadTimeout: o.ReadTimeout, WriteTimeout: o.WriteTimeout,
		PoolSize: o.PoolSize, PoolFIFO: o.PoolFIFO, PoolTimeout: o.PoolTimeout, MaxIdleConns: o.MaxIdleConns, MaxActiveConns: o.MaxActiveConns,
		ConnMaxIdleTime: o.ConnMaxIdleTime, ConnMaxLifetime: o.ConnMaxLifetime, ConnMaxLifetimeJitter: o.ConnMaxLifetimeJitter,
	}
}

// newClusterClient makes a client for a cluster. go-redis has no option for the numbered databases of Valkey 9, so
// the client of each node selects the database.
func (s *Server) newClusterClient(o *redis.ClusterOptions) *redis.ClusterClient {
	o.Dialer = s.connections.track(redis.NewDialer(s.server))
	o.NewClient = func(node *redis.Options) *redis.Client {
		node.DB = s.server.DB
		client := redis.NewClient(node)
		client.AddHook(skipRemovedNode{})
		return client
	}
	return redis.NewClusterClient(o)
}

// newFailoverClient makes a client that asks Sentinels for the primary.
func (s *Server) newFailoverClient(o *redis.FailoverOptions) *redis.Client {
	o.Dialer = s.connections.track(s.dialer())
	client := redis.NewFailoverClient(o)
	// The client has one set of timeouts for servers and Sentinels. By now it has copied them for the
	// servers; it reads them again for each connection to a Sentinel.
	o.DialTimeout, o.ReadTimeout, o.WriteTimeout = s.sentinelDialTimeout, s.sentinelTimeout, s.sentinelTimeout
	if s.sentinelLogin.file == nil {
		o.SentinelUsername, o.SentinelPassword = s.sentinelLogin.credentials()
		return client
	}

	// go-redis has no provider of credentials for Sentinels. A name can be set only after the login.
	o.ClientName, o.OnConnect = "", s.logInAtSentinel
	return client
}

// logInAtSentinel logs a new connection in, as go-redis does with a fixed password.
func (s *Server) logInAtSentinel(ctx context.Context, conn *redis.Conn) error {
	user, password := s.sentinelLogin.credentials()
	err := conn.Hello(ctx, 3, user, password, s.server.ClientName).Err()
	switch {
	case !errors.As(err, new(redis.Error)):
		return err
	case user == "":
		return conn.Auth(ctx, password).Err()
	}

	return conn.AuthACL(ctx, user, password).Err()
}

// dialer returns the function that connects to a server or a Sentinel. A context with less time ends it
// sooner.
func (s *Server) dialer() dialFunc {
	plain, config := &net.Dialer{Timeout: max(s.sentinelDialTimeout, serverTimeout)}, s.server.TLSConfig
	if config == nil {
		return plain.DialContext
	}

	return (&tls.Dialer{NetDialer: plain, Config: config}).DialContext
}

// Topology returns the kind of Redis that the URL names.
func (s *Server) Topology() Topology { return s.topology }

// Options returns the options for every server. Their address is the URL's.
func (s *Server) Options() *redis.Options {
	o := *s.server
	o.Dialer = nil // another client has connections of its own
	return &o
}

// Primaries returns a client for each server that has keys. Closing s closes them.
func (s *Server) Primaries(ctx context.Context) ([]*redis.Client, error) {
	cluster, ok := s.Redis.(*redis.ClusterClient)
	if !ok {
		return []*redis.Client{s.Redis.(*redis.Client)}, nil
	}

	var mu sync.Mutex
	var nodes []*redis.Client
	err := cluster.ForEachMaster(ctx, func(_ context.Context, node *redis.Client) error {
		mu.Lock()
		defer mu.Unlock()

		nodes = append(nodes, node)
		return nil
	})
	var reply redis.Error
	if errors.As(err, &reply) {
		err = lockkeeper.NewReplyError(reply.Error())
	}

	nodes = script.SlotOwners(nodes, func(key string) (*redis.Client, error) { return cluster.MasterForKey(ctx, key) })
	slices.SortFunc(nodes, func(a, b *redis.Client) int { return cmp.Compare(a.Options().Addr, b.Options().Addr) })
	return nodes, err
}

// Info returns the reply to INFO of each server that has keys.
func (s *Server) Info(ctx context.Context, sections ...string) ([]string, error) {
	nodes, err := s.Primaries(ctx)
	if err != nil {
		return nil, err
	}

	texts := make([]string, len(nodes))
	for i, node := range nodes {
		if texts[i], err = node.Info(ctx, sections...).Result(); err != nil {
			return nil, err
		}
	}

	return texts, nil
}

// IsClusterNode reports whether the URL names a single node of a cluster, which has only a part of the keys. It
// runs a script on three keys, each in another third of the slots, because that needs no right to ask for
// the cluster's state.
func (s *Server) IsClusterNode(ctx context.Context, prefix string) bool {
	if s.topology != OneServer {
		return false
	}

	for _, tag := range []string{"{a}", "{b}", "{c}"} {
		_, err := s.Conn.Eval(ctx, "return 0", []string{prefix + tag}, nil)
		if script.IsMoved(script.ErrorText(err)) {
			return true
		}
	}

	return false
}

// WarnIfClusterNode logs a warning if the URL names a single node of a cluster.
func (s *Server) WarnIfClusterNode(ctx context.Context, a *App) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // Redis may be away
	defer cancel()

	if s.IsClusterNode(ctx, a.Prefix) {
		a.Log.Warn("this server is a Redis Cluster node and holds only some of the keys: use --redis redis-cluster://" + s.Address)
	}
}

// NewLocks makes a lock client on a connection to the server.
func (a *App) NewLocks(conn lockkeeper.Conn, ttl time.Duration) (*lockkeeper.Client, error) {
	return lockkeeper.New(conn, a.LockConfig(conn, lockkeeper.Config{TTL: ttl, Logger: a.Log}))
}
