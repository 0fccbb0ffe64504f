// Package rueidisconn connects Lockkeeper to Redis through rueidis.
//
//	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{"localhost:6379"}})
//	// ...
//	defer client.Close()
//	locks, err := lockkeeper.New(rueidisconn.New(client), lockkeeper.Config{})
//
// # Options
//
// Configure the address, credentials, database and TLS on the rueidis client:
//
//	rueidis.NewClient(rueidis.ClientOption{
//		InitAddress: []string{"redis.example.com:6379"},
//		Username:    "worker",           // an ACL user; empty is the default user
//		Password:    os.Getenv("REDIS_PASSWORD"),
//		SelectDB:    2,                  // database number
//		TLSConfig:   &tls.Config{ServerName: "redis.example.com"},
//		DisableCache: true,
//	})
//
// Lockkeeper doesn't need client-side caching. Unless DisableCache is set, rueidis sends CLIENT
// TRACKING and fails to connect if it is rejected, as it is on ElastiCache Serverless and for ACL users
// without that permission.
//
// You can also use a URL. The rediss scheme enables TLS:
//
//	opts, err := rueidis.ParseURL("rediss://worker:secret@redis.example.com:6379/2")
//	// ...
//	client, err := rueidis.NewClient(opts)
//
// Rueidis automatically detects whether InitAddress points to a Redis Cluster.
//
// # Failover
//
// When the address points to a new server or a cluster promotes a new primary, the Conn reconnects to
// it. The Pub/Sub subscription moves too. With Sentinel, use [ForSentinel] to set the required
// timeouts, and set lockkeeper.Config.Sentinel.
//
// After a switchover behind a single address, the Conn closes the idle connections to the old primary in
// the pool for blocking commands. Through a wrapper of the client, it closes them only one at a time,
// and many can cost a lease. Pass New the unwrapped client, or set ClientOption.BlockingPoolCleanup. With
// DisableAutoPipelining and lockkeeper.Config.Replicas, each such connection fails one acquisition attempt.
//
// # Timeouts
//
// A call returns by its context's deadline; see [New] for an exception. Deadlines also reduce latency:
// while calls are sequential and each has a deadline, rueidis performs I/O on the calling goroutine. A
// concurrent call, or a cancelable context without a deadline, permanently switches the connection to
// background goroutines.
//
// Rueidis keeps an unresponsive connection for ClientOption.ConnWriteTimeout (10 s by default). If the
// client has a single address, the Conn opens one fallback connection instead of waiting.
//
// Leave ClientOption.ConnLifetime at 0. Otherwise, rueidis may send a request twice when a connection
// expires.
package rueidisconn
