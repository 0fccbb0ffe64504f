package script

import (
	"cmp"
	"context"
	"crypto/rand"
	"embed"
	"errors"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

//go:embed lua/*.lua
var luaFiles embed.FS

var identifySource = Text(luaFiles, "identify")

// A Spread describes how keys are distributed across servers. A single address doesn't imply a single server: a proxy
// such as twemproxy silently runs a script on the server of its first key, wherever the other keys belong.
type Spread int32

const (
	SpreadUnknown Spread = iota
	OnOneServer
	OnSeveralServers // sharded, and scripts that span servers are not rejected
	InSlots          // scripts that span hash slots are rejected
)

const (
	// Samples is the number of keys that FindSpread tries. The chance of missing a server that has a tenth of the keys is
	// 1 in 700,000.
	Samples = 128

	// confirmations is how many requests have to agree that two keys are on different servers.
	confirmations = 24

	samplesAtATime = 8
	quickSample    = 300 * time.Microsecond
	connectTime    = 10 * time.Millisecond // extra time allowed for the first samples
	sampleTimeout  = 5 * time.Second
)

// FindSpread determines the Spread of the keys under prefix by checking which server receives each of many random keys.
// It returns SpreadUnknown and no error if the server doesn't allow the check. If the user can neither identify the
// server nor write, and so can do no harm, a single address counts as a single server.
func FindSpread(ctx context.Context, r Runner, prefix string) (Spread, error) {
	return NewSurvey(r, prefix, Samples).Find(ctx)
}

// sampleServers runs the survey. It resumes an interrupted one, so that short timeouts suffice on a slow network.
func (s *Survey) sampleServers(ctx context.Context) (Spread, error) {
	began, firstKey := time.Now(), s.prefix+rand.Text()
	reply, err := s.identify(ctx, firstKey)
	first, isNamed := reply.(string)
	switch {
	case IsCrossSlot(ErrorText(err)):
		return InSlots, nil
	case Denied(ErrorText(err)):
		return SpreadUnknown, nil
	case err != nil || !isNamed:
		return SpreadUnknown, err
	case first == "":
		return OnOneServer, nil
	case first != s.server:
		s.server, s.agreed = first, 0
	}

	// Sample a nearby server sequentially, because concurrent requests have a lasting cost: rueidis routes all later
	// requests through two more goroutines, and go-redis keeps a connection for each.
	for n, allowed := 1, connectTime; s.agreed < s.samples; allowed += quickSample {
		if time.Since(began) > allowed {
			n = samplesAtATime
		}

		var requests sync.WaitGroup
		keys, names, errs := make([]string, n), make([]any, n), make([]error, n)
		for i := range names {
			keys[i] = s.prefix + rand.Text()
			requests.Go(func() { names[i], errs[i] = s.identify(ctx, keys[i]) })
		}
		requests.Wait()

		if err := cmp.Or(errs...); err != nil {
			return SpreadUnknown, err
		}

		if other := slices.IndexFunc(names, func(name any) bool { return name != first }); other >= 0 {
			return s.confirmShards(ctx, [2]string{firstKey, keys[other]}, [2]any{first, names[other]})
		}

		s.agreed += n
	}

	return OnOneServer, nil
}

// identify returns the reply of identify.lua for a key.
func (s *Survey) identify(ctx context.Context, key string) (name any, err error) {
	defer Recover(&err)

	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()

	offered := rand.Text()
	name, err = s.conn.Eval(ctx, identifySource, []string{key, s.nameKey}, []string{offered})
	if name == offered {
		s.mu.Lock()
		defer s.mu.Unlock()

		s.namedBy = append(s.namedBy, key)
	}

	return name, err
}

// deleteNames deletes the server IDs that identify stored. If that fails, they expire.
func (s *Survey) deleteNames(ctx context.Context) {
	defer Recover(new(error))

	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()

	s.mu.Lock()
	keys := s.namedBy
	s.namedBy = nil
	s.mu.Unlock()

	for _, key := range keys {
		_, _ = s.conn.Eval(ctx, identifySource, []string{key, s.nameKey}, []string{""})
	}
}

// confirmShards verifies that two samples reached different servers because of their keys. During a failover, the cause
// may be the connection instead, since old ones still point to the former primary. The order is random because a pool
// may use its connections round-robin.
func (s *Survey) confirmShards(ctx context.Context, keys [2]string, names [2]any) (Spread, error) {
	for _, n := range mathrand.Perm(confirmations) {
		if name, err := s.identify(ctx, keys[n%2]); name != names[n%2] {
			return SpreadUnknown, cmp.Or(err, errors.New("the server changed between two requests"))
		}
	}

	return OnSeveralServers, nil
}

// A Survey caches the result of FindSpread. It is safe for concurrent use.
type Survey struct {
	conn    Runner
	prefix  string
	nameKey string // see identify.lua
	samples int
	spread  atomic.Int32

	// Progress of the current search: the first server's ID, and the number of samples that reached it.
	server string
	agreed int

	mu      sync.Mutex
	namedBy []string      // one key for each server on which this survey stored an ID
	running chan struct{} // closed when the current search finishes; nil if there is none
	err     error         // of the last search
	next    time.Time     // earliest time to repeat an inconclusive search
}

// NewSurvey returns a Survey of the keys under prefix. It does not contact Redis.
func NewSurvey(conn Runner, prefix string, samples int) *Survey {
	s := &Survey{conn: conn, prefix: prefix, nameKey: prefix + rand.Text() + ":lk-server", samples: samples}
	if in, ok := conn.(interface{ InProcess() bool }); ok && in.InProcess() { // see lockkeepertest
		s.spread.Store(int32(OnOneServer))
	}

	return s
}

// Known returns the cached result, or SpreadUnknown.
func (s *Survey) Known() Spread { return Spread(s.spread.Load()) }

// Find is like FindSpread, but caches the result. Concurrent callers share one search.
func (s *Survey) Find(ctx context.Context) (Spread, error) {
	if known := s.Known(); known != SpreadUnknown {
		return known, nil
	}

	s.mu.Lock()
	running := s.running
	searches := running == nil && s.Known() == SpreadUnknown && !time.Now().Before(s.next)
	if searches {
		s.running = make(chan struct{})
	}
	s.mu.Unlock()

	if searches {
		found, err := s.sampleServers(ctx)
		if err == nil { // otherwise the next search reuses the IDs
			s.deleteNames(ctx)
		}

		s.finishSearch(found, err)
	} else if running != nil {
		select {
		case <-running:
		case <-ctx.Done():
			return SpreadUnknown, ctx.Err()
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	return s.Known(), s.err
}

func (s *Survey) finishSearch(found Spread, err error) {
	s.spread.CompareAndSwap(int32(SpreadUnknown), int32(found))
	s.mu.Lock()
	defer s.mu.Unlock()

	close(s.running)
	s.running, s.err = nil, err
	if err == nil {
		s.next = time.Now().Add(time.Minute)
	}
}
