// Package clock provides the clock that times leases. Unlike Go's monotonic clock, it includes the time that the host
// spends suspended, where the operating system reports it, because a lock's TTL keeps running in Redis.
package clock
