// Package rueidisconn connects Lockkeeper to Redis through rueidis.
//
//	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{"localhost:6379"}})
//	// ...
//	defer client.Close()
//	locks, err := lockkeeper.New(rueidisconn.New(client), lockkeeper.Config{})
//
// # Options
//
// Everything about the server is set in the client's own options:
//
//	rueidis.NewClient(rueidis.ClientOption{
//		InitAddress: []string{"redis.example.com:6379"},
//		Username:    "worker",           // an ACL user; empty is the default user
//		Password:    os.Getenv("REDIS_PASSWORD"),
//		SelectDB:    2,                  // the database's number
//		TLSConfig:   &tls.Config{ServerName: "redis.example.com"},
//		DisableCache: true,
//	})
//
// Without DisableCache, rueidis sends CLIENT TRACKING, and does not connect if the server refuses that: for an
// ACL user without this right, and on ElastiCache Serverless. Lockkeeper does not need the cache.
//
// The same from a URL, where rediss stands for TLS:
//
//	opts, err := rueidis.ParseURL("rediss://worker:secret@redis.example.com:6379/2")
//	// ...
//	client, err := rueidis.NewClient(opts)
//
// Rueidis finds out by itself that InitAddress names nodes of a Redis Cluster.
//
// # Failover
//
// When the server behind the address changes, or a cluster has a new primary, the Conn finds it, and
// the subscription follows. With Sentinel, rueidis needs the timeouts that [ForSentinel] sets.
//
// # Time
//
// The deadline of a context ends a call. It also makes the call fast: as long as there is one call at a
// time, and each context has a deadline, rueidis reads and writes in the caller's goroutine. A call
// that comes while another is in progress, or whose context can be cancelled but has no deadline, ends
// that: from then on, the connection's requests go through goroutines.
//
// ClientOption.ConnWriteTimeout, by default 10 s, is how long rueidis keeps a connection without an
// answer. With one address, the Conn does not wait for that, but makes one connection of its own.
//
// With ClientOption.ConnLifetime, rueidis may send a request twice when a connection is closed for its
// age, so leave that at 0.
package rueidisconn
