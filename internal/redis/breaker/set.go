package breaker

import "sync"

// A Router is a lockkeeper.Conn that has a circuit breaker for each server.
type Router interface {
	// Gate returns the breaker of the server that owns key. It does not contact Redis.
	Gate(key string) *Breaker
}

// A Set holds the breakers of a cluster or ring. The zero value is ready to use, and is safe for concurrent use.
type Set struct{ byServer sync.Map }

// Get returns a server's breaker, creating it from describe on first use.
func (s *Set) Get(server string, describe func() Client) *Breaker {
	b, isKnown := s.byServer.Load(server)
	if !isKnown {
		b, _ = s.byServer.LoadOrStore(server, New(describe()))
	}

	return b.(*Breaker)
}
