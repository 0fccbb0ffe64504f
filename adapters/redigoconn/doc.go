// Package redigoconn connects Lockkeeper to Redis through redigo.
//
//	pool := &redis.Pool{
//		MaxIdle:   16,
//		MaxActive: 64,
//		Wait:      true,
//		DialContext: func(ctx context.Context) (redis.Conn, error) {
//			return redis.DialContext(ctx, "tcp", "localhost:6379")
//		},
//	}
//	defer pool.Close()
//	locks, err := lockkeeper.New(redigoconn.New(pool), lockkeeper.Config{})
//
// The pool may be one that your program already has. Redigo has no client for a Redis Cluster: use
// package goredisconn or rueidisconn there.
//
// # Options
//
// Everything about the server is set where the pool dials:
//
//	redis.DialContext(ctx, "tcp", "redis.example.com:6379",
//		redis.DialUsername("worker"), // an ACL user; leave it out for the default user
//		redis.DialPassword(os.Getenv("REDIS_PASSWORD")),
//		redis.DialDatabase(2),
//		redis.DialUseTLS(true),
//	)
//
// The same from a URL, where rediss stands for TLS:
//
//	redis.DialURLContext(ctx, "rediss://worker:secret@redis.example.com:6379/2")
//
// Set MaxIdle: it is 0 by default, and then every request makes a connection of its own. Set MaxActive too,
// because the pool is unbounded by default, and Wait, or a request fails while all connections are in use.
//
// # Failover
//
// When the server behind the address changes, the Conn finds the new one by itself. As soon as a
// server answers that it is a replica, or answers only on a new connection, the Conn closes the idle
// connections of the pool, and the next request dials. The subscription follows within seconds.
//
// With Sentinel, the pool has to ask for the primary whenever it dials: [PrimaryAddr] does that, and
// has an example. A pool that asks through another package works too. Set MaxConnLifetime to 2 s,
// because the old primary still takes writes for some ten seconds after an operator has started a
// failover, and these writes are lost.
//
// # Time
//
// The deadline of a context ends a call, whatever the pool's functions do, and replaces redis.DialReadTimeout.
// If Dial ignores the context, it goes on after its call has ended, and counts for MaxActive until then: 30 s
// by default. So use DialContext, or set redis.DialConnectTimeout to a second.
//
// If the pool has MaxConnLifetime or a function that tests connections, each request takes some
// microseconds more, because getting a connection may then take longer than the request may last.
package redigoconn
