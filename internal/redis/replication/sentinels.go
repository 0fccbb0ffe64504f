package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// SentinelConfig has the fields of lockkeeper.Sentinel.
type SentinelConfig struct {
	Name               string
	Addrs              []string
	Username, Password string
	Dial               func(ctx context.Context, network, addr string) (net.Conn, error)

	CredentialsProvider func() (username, password string)
}

const (
	// viewTTL is how long the Sentinels' list of replicas is assumed to be complete.
	viewTTL = time.Second

	// After the first response, the other Sentinels get the same time again, plus stragglerWait. One that times out is
	// skipped for skipFailedFor, provided that the others also consider it down.
	stragglerWait = 150 * time.Millisecond
	skipFailedFor = 3 * time.Second
)

// sentinels queries all of a primary's Sentinels, because only the leader of a failover knows that it has started.
type sentinels struct {
	cfg  SentinelConfig
	last atomic.Pointer[round]

	turn     chan struct{} // a cancelable mutex that guards the fields below
	links    []*sentinelLink
	isClosed bool
}

// A round is the result of querying all Sentinels once.
type round struct {
	began, ended time.Time
	views        Views
}

func newSentinels(cfg SentinelConfig) *sentinels {
	if cfg.Dial == nil {
		cfg.Dial = new(net.Dialer).DialContext
	}

	s := &sentinels{cfg: cfg, turn: make(chan struct{}, 1)}
	s.last.Store(new(round))
	for _, addr := range cfg.Addrs {
		s.addLink(addr)
	}

	return s
}

func (s *sentinels) addLink(addr string) {
	if !slices.ContainsFunc(s.links, func(l *sentinelLink) bool { return l.addr == addr }) {
		s.links = append(s.links, &sentinelLink{cfg: &s.cfg, addr: addr})
	}
}

// discover adds the Sentinels that the configuration lacks, and reports whether there were any.
func (s *sentinels) discover(views Views) bool {
	known := len(s.links)
	for _, v := range views {
		for _, peer := range v.Peers {
			if len(v.Peers) >= len(s.cfg.Addrs) {
				s.addLink(net.JoinHostPort(peer["ip"], peer["port"]))
			}
		}
	}

	return len(s.links) > known
}

func (s *sentinels) close() {
	s.turn <- struct{}{}
	defer s.endTurn()

	s.isClosed = true
}

// endTurn releases the mutex. After close, it first closes all connections, because a call that was still in flight,
// such as Lease.Extend, may have reopened them.
func (s *sentinels) endTurn() {
	if s.isClosed {
		for _, l := range s.links {
			l.close()
		}
	}

	<-s.turn
}

// recent returns the last views, or nil if they are older than viewTTL.
func (s *sentinels) recent() Views {
	if last := s.last.Load(); time.Since(last.ended) < viewTTL {
		return last.views
	}

	return nil
}

// query returns views that were requested after it was called. Concurrent callers share one round. If no Sentinel responds,
// it returns the previous views, so that work continues as long as the replicas don't change.
func (s *sentinels) query(ctx context.Context) (Views, error) {
	called := time.Now()
	select {
	case s.turn <- struct{}{}:
		defer s.endTurn()
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: no Sentinel responded in time", ErrNotReplicated)
	}

	last := s.last.Load()
	if last.began.After(called) {
		return last.views, nil
	}

	limit := MaxConfirm
	if deadline, ok := ctx.Deadline(); ok && last.views != nil {
		limit = min(limit, time.Until(deadline)/2)
	}

	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	began := time.Now()
	views, err := s.queryAll(ctx)
	if s.discover(views) {
		views, err = s.queryAll(ctx)
	}

	switch {
	case len(views) > 0:
		views.Recall(last.views)
		s.last.Store(&round{began, time.Now(), views})
		return views, nil
	case last.views != nil && !errors.Is(err, ErrCantWait):
		return last.views.Outdated(), nil
	}

	return nil, err
}

// queryAll queries the Sentinels concurrently. The error is relevant only if there are no views.
func (s *sentinels) queryAll(ctx context.Context) (views Views, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	links := slices.DeleteFunc(slices.Clone(s.links), func(l *sentinelLink) bool { return time.Since(l.failed) < skipFailedFor })
	answers, began := make([]sentinelResult, len(links)), time.Now()
	stragglerTimer := sync.OnceValue(func() *time.Timer { return time.AfterFunc(stragglerWait+time.Since(began), cancel) })
	var asking sync.WaitGroup
	for i, l := range links {
		asking.Go(func() {
			if answers[i] = l.query(ctx); answers[i].err == nil {
				stragglerTimer()
			}
		})
	}
	asking.Wait()

	stragglerTimer().Stop()
	var refusal error
	for i, a := range answers {
		switch {
		case a.err == nil && !s.isOwn(links[i].addr, a.view):
			a.err = fmt.Errorf("the Sentinel at %s belongs to another deployment", links[i].addr)
		case a.err == nil:
			links[i].view = a.view
			views = append(views, a.view)
			continue
		case errors.Is(a.err, ErrCantWait), errors.Is(a.err, ErrSentinelRefuses):
			refusal = a.err
		}

		links[i].failed, err = time.Now(), fmt.Errorf("%w: no Sentinel responded: %v", ErrNotReplicated, a.err)
	}

	if len(views) == 0 || views.Partial() {
		for _, l := range s.links {
			l.failed = time.Time{}
		}
	}

	return views, cmp.Or(refusal, err)
}

// isOwn reports whether the view that addr has returned describes this deployment. A discovered address can pass to a
// Sentinel of another one whose primary has the same name, as when Kubernetes reuses a pod's IP. Its view would look like
// a failover.
//
// Each link's last view counts as evidence, so a configured Sentinel that has lost its state can't discredit the others.
func (s *sentinels) isOwn(addr string, v View) bool {
	return slices.Contains(s.cfg.Addrs, addr) ||
		slices.ContainsFunc(s.links, func(l *sentinelLink) bool { return l.view.sharesProcessWith(v) })
}
