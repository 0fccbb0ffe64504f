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

// Every request to an unresponsive server waits for the full timeout, so timeouts are shorter when there is another
// server to try.
const (
	oneServerTimeout = 3 * time.Second
	serverTimeout    = time.Second
	sentinelTimeout  = 300 * time.Millisecond
)

// A Server is a client for a standalone Redis server, a Sentinel-managed primary or a Redis Cluster.
type Server struct {
	Redis   redis.UniversalClient
	Conn    *Conn
	Address string // for display, without a password

	*target
	flags               *redisFlags
	connections         *connections
	sentinelLogin       login
	sentinelTimeout     time.Duration // read and write timeout for Sentinels
	sentinelDialTimeout time.Duration
}

// A Conn wraps the go-redis adapter so that its advice refers to the Redis URL rather than to Go options.
type Conn struct {
	*goredisconn.Conn
	readTimeout time.Duration
	sentinel    *lockkeeper.Sentinel // nil unless the URL names Sentinels
}

// Adapter implements breaker.Wrapper.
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

// target resolves the connection settings from the flags and the environment. The password comes from the password
// file, the URL or the environment, in that order of precedence.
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

// OnCluster reports whether the Redis URL is a cluster URL.
func (a *App) OnCluster() bool {
	t, err := parseRedis(a.redis.urls)
	return err == nil && t.topology == Cluster
}

// Connect creates a client from the flags, without sending any request.
func (a *App) Connect() (*Server, error) {
	t, err := a.target()
	if err = cmp.Or(err, a.Locks.check()); err != nil {
		return nil, err
	}

	if len(a.redis.urls) == 0 && !a.hasCheckedVariables {
		a.hasCheckedVariables = true
		a.warnOfMisspelledRedis()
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
	// Timeouts in the URL suggest a slow network. Scale the dial timeout too, since connecting takes several round
	// trips.
	s.sentinelTimeout = max(o.ReadTimeout, sentinelTimeout)
	s.sentinelDialTimeout = max(o.DialTimeout, s.sentinelTimeout)
	if o.DialTimeout <= 0 {
		o.DialTimeout = max(3*o.ReadTimeout, serverTimeout)
		if t.topology == OneServer {
			o.DialTimeout = max(o.ReadTimeout, oneServerTimeout)
		}
	}

	// A firewall may drop idle connections, and each would cost a request.
	o.ConnMaxIdleTime = cmp.Or(o.ConnMaxIdleTime, time.Minute)

	if t.topology != OneServer {
		o.ReadTimeout = cmp.Or(o.ReadTimeout, serverTimeout)
		o.WriteTimeout = cmp.Or(o.WriteTimeout, serverTimeout)
	}

	s.connections = newConnections(o.ConnMaxIdleTime)
	switch t.topology {
	case Cluster:
		s.Redis = s.newClusterClient(s.universalOptions().Cluster())
	case Sentinel:
		s.Redis = s.newFailoverClient(s.universalOptions().Failover())
	default:
		o.Dialer = s.connections.track(redis.NewDialer(o))
		s.Redis = redis.NewClient(o)
	}

	s.Conn = &Conn{goredisconn.New(s.Redis), o.ReadTimeout, s.sentinelConfig()}
	return s, nil
}

// IsOpenToHost reports whether any user of this host could connect in the same way, without a credential.
func (s *Server) IsOpenToHost() bool {
	_, password := s.login.credentials()
	return password == "" && s.server.Network != "unix" && s.flags.certFile == ""
}

// universalOptions returns the options for a Sentinel or cluster client.
func (s *Server) universalOptions() *redis.UniversalOptions {
	o := s.server
	return &redis.UniversalOptions{
		Addrs: s.hosts, MasterName: s.primary, AuthEmptyPassword: o.AuthEmptyPassword,
		Username: o.Username, Password: o.Password, CredentialsProvider: o.CredentialsProvider, DB: o.DB, TLSConfig: o.TLSConfig,
		ClientName: o.ClientName, Protocol: o.Protocol, DisableIdentity: o.DisableIdentity,
		MaxRetries: o.MaxRetries, DialerRetries: o.DialerRetries, ContextTimeoutEnabled: o.ContextTimeoutEnabled,
		DialTimeout: o.DialTimeout, ReadTimeout: o.ReadTimeout, WriteTimeout: o.WriteTimeout,
		PoolSize: o.PoolSize, PoolFIFO: o.PoolFIFO, PoolTimeout: o.PoolTimeout, MaxIdleConns: o.MaxIdleConns, MaxActiveConns: o.MaxActiveConns,
		ConnMaxIdleTime: o.ConnMaxIdleTime, ConnMaxLifetime: o.ConnMaxLifetime, ConnMaxLifetimeJitter: o.ConnMaxLifetimeJitter,
	}
}

// newClusterClient creates a Redis Cluster client. go-redis has no cluster option for Valkey 9's numbered databases, so
// the database is set on each node's client.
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

// newFailoverClient creates a client that discovers the primary through Sentinel.
func (s *Server) newFailoverClient(o *redis.FailoverOptions) *redis.Client {
	o.Dialer = s.connections.track(s.dialer())
	client := redis.NewFailoverClient(o)
	// go-redis uses the same timeout options for servers and Sentinels. It has already copied them for the servers, but
	// rereads them for each Sentinel connection, so this change affects only Sentinels.
	o.DialTimeout, o.ReadTimeout, o.WriteTimeout = s.sentinelDialTimeout, s.sentinelTimeout, s.sentinelTimeout

	if s.sentinelLogin.file == nil {
		o.SentinelUsername, o.SentinelPassword = s.sentinelLogin.credentials()
		return client
	}

	// go-redis has no credentials provider for Sentinels, so authenticate in OnConnect. The client name can't be set
	// before that.
	o.ClientName, o.OnConnect = "", s.logInAtSentinel
	return client
}

// logInAtSentinel authenticates a new Sentinel connection the way go-redis does with a static password.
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

// dialer returns the dial function for servers and Sentinels. An earlier context deadline overrides its timeout.
func (s *Server) dialer() dialFunc {
	plain, config := &net.Dialer{Timeout: max(s.sentinelDialTimeout, serverTimeout)}, s.server.TLSConfig
	if config == nil {
		return plain.DialContext
	}

	return (&tls.Dialer{NetDialer: plain, Config: config}).DialContext
}

// Topology returns the deployment type specified by the URL.
func (s *Server) Topology() Topology { return s.topology }

// Options returns a copy of the options shared by all servers, with the address from the URL.
func (s *Server) Options() *redis.Options {
	o := *s.server
	o.Dialer = nil // don't track another client's connections
	return &o
}

// Primaries returns a client for each primary that serves keys. Closing s closes them.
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
	if reply, ok := errors.AsType[redis.Error](err); ok {
		err = lockkeeper.NewReplyError(reply.Error())
	}

	nodes = script.SlotOwners(nodes, func(key string) (*redis.Client, error) { return cluster.MasterForKey(ctx, key) })
	slices.SortFunc(nodes, func(a, b *redis.Client) int { return cmp.Compare(a.Options().Addr, b.Options().Addr) })
	return nodes, err
}

// Info returns the INFO reply of each primary that serves keys.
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

// IsClusterNode reports whether a standalone URL points to a cluster node, which holds only some of the keys. To avoid
// needing permission for CLUSTER commands, it runs a script on one key from each third of the hash slots and checks for
// a redirect.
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

// WarnIfClusterNode logs a warning if a standalone URL points to a cluster node.
func (s *Server) WarnIfClusterNode(ctx context.Context, a *App) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // Redis may be down
	defer cancel()

	if s.IsClusterNode(ctx, a.Prefix) {
		a.Log.Warn("this server is a Redis Cluster node and holds only some of the keys: use --redis redis-cluster://" + s.Address)
	}
}

// NewLocks creates a lock client on conn, configured from the global flags.
func (a *App) NewLocks(conn lockkeeper.Conn, ttl time.Duration) (*lockkeeper.Client, error) {
	return lockkeeper.New(conn, a.LockConfig(conn, lockkeeper.Config{TTL: ttl, Logger: a.Log}))
}
