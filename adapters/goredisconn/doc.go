// Package goredisconn connects Lockkeeper to Redis through go-redis.
//
//	rdb := redis.NewClient(&redis.Options{Addr: "localhost:6379"})
//	defer rdb.Close()
//	locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{})
//
// # Options
//
// Everything about the server is set in the client's own options:
//
//	redis.NewClient(&redis.Options{
//		Addr:      "redis.example.com:6379",
//		Username:  "worker",             // an ACL user; empty is the default user
//		Password:  os.Getenv("REDIS_PASSWORD"),
//		DB:        2,                    // the database's number
//		TLSConfig: &tls.Config{ServerName: "redis.example.com"},
//	})
//
// The same from a URL, where rediss stands for TLS:
//
//	opts, err := redis.ParseURL("rediss://worker:secret@redis.example.com:6379/2")
//	// ...
//	rdb := redis.NewClient(opts)
//
// A Redis Cluster needs a client that knows its nodes:
//
//	rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"node1:6379", "node2:6379"}})
//
// A redis.Ring works too. While one of its shards is down, requests for the keys of that shard fail, because
// their locks would be free on any other. Don't change the shards with SetAddrs.
//
// # Failover
//
// When the server behind the address changes, or a cluster has a new primary, the Conn makes go-redis
// find it, and the subscription follows. With Sentinel, set these timeouts, because the machine that
// falls silent may have the Sentinel that go-redis asks. go-redis looks for another one for as long as ReadTimeout.
// Requests that wait for that need a longer DialTimeout, or go-redis begins again.
//
//	redis.NewFailoverClient(&redis.FailoverOptions{
//		MasterName:    "mymaster",
//		SentinelAddrs: []string{"node1:26379", "node2:26379", "node3:26379"},
//		DialTimeout:   3 * time.Second,
//		ReadTimeout:   time.Second,
//	})
//
// # Time
//
// The deadline of a context ends a call, whatever the client's options say. By default, go-redis checks
// deadlines only while it waits for a connection, and then reads for up to Options.ReadTimeout; [New]
// describes the way around that. ReadTimeout and WriteTimeout also apply, whichever comes first.
//
// A request whose deadline is less than 0.3 s away goes on in the background after its call has ended, because
// go-redis would close its connection.
//
// If a context has no deadline, its cancellation is noticed only before a request is sent.
//
// # Dead connections
//
// go-redis hands out the connections of its pool one by one, including those that a firewall or a
// failover has silently cut off. When a request has had no answer, and the server answers on a new
// connection, the Conn tries all idle ones at once, and go-redis closes those that stay silent. That takes
// a second or two, which can cost a lease with a short TTL.
// Set Options.ConnMaxIdleTime to a minute (the default is 30) to avoid it.
package goredisconn
