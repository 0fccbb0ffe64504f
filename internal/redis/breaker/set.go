package breaker

import "sync"

// A Router is a lockkeeper.Conn whose requests pass gates.
type Router interface {
	// Gate returns the gate of the server that has a key. It sends nothing.
	Gate(key string) *Breaker
}

// A Set has the gates of a cluster or a ring. The zero value is ready, and is safe for concurrent use.
type Set struct{ byServer sync.Map }

// Get returns the gate of a server. The first call for a server makes the gate with describe.
func (s *Set) Get(server string, describe func() Client) *Breaker {
	b, isKnown := s.byServer.Load(server)
	if !isKnown {
		b, _ = s.byServer.LoadOrStore(server, New(describe()))
	}

	return b.(*Breaker)
}
