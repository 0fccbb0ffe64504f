// Package goredisconn connects Lockkeeper to Redis through go-redis.
//
//	rdb := redis.NewClient(&redis.Options{Addr: "localhost:6379"})
//	defer rdb.Close()
//	locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{})
//
// # Options
//
// Configure the address, credentials, database and TLS on the go-redis client:
//
//	redis.NewClient(&redis.Options{
//		Addr:      "redis.example.com:6379",
//		Username:  "worker",             // an ACL user; empty is the default user
//		Password:  os.Getenv("REDIS_PASSWORD"),
//		DB:        2,                    // database number
//		TLSConfig: &tls.Config{ServerName: "redis.example.com"},
//	})
//
// You can also use a URL. The rediss scheme enables TLS:
//
//	opts, err := redis.ParseURL("rediss://worker:secret@redis.example.com:6379/2")
//	// ...
//	rdb := redis.NewClient(opts)
//
// For Redis Cluster, use a cluster client:
//
//	rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"node1:6379", "node2:6379"}})
//
// A redis.Ring is also supported, but don't change its shards with SetAddrs. While a shard is down,
// requests for its keys fail, because its locks would appear free on any other shard.
//
// # Key prefixes
//
// To give your locks a namespace, set lockkeeper.Config.Prefix rather than rewriting keys in a hook. If
// a hook rewrites some requests differently from others, a lock has two keys and can have two holders.
// A hook that rewrites keys must therefore:
//
//   - Treat single commands and pipelines alike.
//   - Not depend on the context, such as on a tenant ID in it. A request that serves several calls has
//     the context values of only one of them, and some requests have none.
//   - Implement ProcessPipelineHook on a redis.Client if you use WithReplicas, Config.Replicas or
//     Config.Sentinel. Their requests bypass ProcessHook, and all hooks of a ClusterClient.
//
// # Failover
//
// When the address points to a new server or a cluster promotes a new primary, the Conn makes go-redis
// reconnect to it. The Pub/Sub subscription moves too.
//
// If a single address replies as a replica, the Conn tests it on a separate connection, at most twice a
// second. Once new connections reach a primary, the pool replaces its old ones as they become free,
// without interrupting a command. The test uses Options.Dialer, but no hooks. If you set MaxActiveConns,
// keep MinIdleConns well below it, or go-redis can return ErrPoolExhausted while it refills the pool.
//
// With Sentinel, set the timeouts below, because a failed host may also be running the Sentinel that
// go-redis uses. go-redis spends up to ReadTimeout finding another Sentinel. DialTimeout must be longer
// than that, or the search restarts.
//
//	redis.NewFailoverClient(&redis.FailoverOptions{
//		MasterName:    "mymaster",
//		SentinelAddrs: []string{"node1:26379", "node2:26379", "node3:26379"},
//		DialTimeout:   3 * time.Second,
//		ReadTimeout:   time.Second,
//	})
//
// Pass the same name and addresses in lockkeeper.Config.Sentinel, or lockkeeper.New returns an error.
//
// # Timeouts
//
// A call returns by its context's deadline, regardless of the client's options. ReadTimeout and
// WriteTimeout still apply if they expire first. By default, go-redis itself honors deadlines only
// while waiting for a connection, and then reads for up to ReadTimeout. See [New] for how the adapter
// handles this.
//
// A request with less than 0.3 s until its deadline continues in the background after the call times
// out, because go-redis would otherwise close the connection.
//
// If a context has no deadline, cancellation is detected only before the request is sent.
//
// # Dead connections
//
// go-redis reuses pooled connections even if a firewall or failover has silently dropped them. When a
// request gets no response but a new connection works, the Conn probes all idle connections
// concurrently, and go-redis closes the unresponsive ones. This includes the separate pool that
// go-redis uses for pipelines.
//
// This takes a second or two, which is long enough to lose a lease with a short TTL. To avoid it, lower
// Options.ConnMaxIdleTime from its default of 30 minutes to one minute.
package goredisconn
