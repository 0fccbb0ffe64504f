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

// A Spread says on how many servers some keys are. One address does not prove one server: a proxy such as
// twemproxy runs a script on the server of its first key, without an error, wherever the other keys belong.
type Spread int32

const (
	SpreadUnknown Spread = iota
	OnOneServer
	OnSeveralServers // and a script with keys of several servers is not refused
	InSlots          // a script with keys of several slots is refused
)

const (
	// Samples is how many keys FindSpread tries. They miss a server with a tenth of the keys once in 700,000 times.
	Samples = 128

	// confirmations is how many requests have to agree that two keys are on different servers.
	confirmations = 24

	samplesAtATime = 8
	quickSample    = 300 * time.Microsecond
	connectTime    = 10 * time.Millisecond // that the first samples may take longer
	sampleTimeout  = 5 * time.Second
)

// FindSpread finds out where the keys with a prefix are, by asking which server gets each of many random keys. It
// returns SpreadUnknown without an error if the server does not let it find out. For a user who can neither
// tell nor write, and so can do no harm, one address counts as one server.
func FindSpread(ctx context.Context, r Runner, prefix string) (Spread, error) {
	return NewSurvey(r, prefix, Samples).Find(ctx)
}

// sampleServers continues where an interrupted search has ended, so that short contexts suffice on a slow link.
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

	// A server that is near gets the samples one by one. After requests that overlap, rueidis passes each later one
	// through two more goroutines, and go-redis keeps a connection for each.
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

// deleteNames deletes the names that identify has left on servers. If that fails, their TTL does.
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

// confirmShards checks that it is the key that has led two samples to different servers. During a failover it is the
// connection: old ones still lead to the former primary. The order is random, since a pool may use its connections in turn.
func (s *Survey) confirmShards(ctx context.Context, keys [2]string, names [2]any) (Spread, error) {
	for _, n := range mathrand.Perm(confirmations) {
		if name, err := s.identify(ctx, keys[n%2]); name != names[n%2] {
			return SpreadUnknown, cmp.Or(err, errors.New("the server changed between two requests"))
		}
	}

	return OnSeveralServers, nil
}

// A Survey remembers the result of FindSpread. It is safe for concurrent use.
type Survey struct {
	conn    Runner
	prefix  string
	nameKey string // see identify.lua
	samples int
	spread  atomic.Int32

	// For the search in progress: the name of the first server, and how many samples have reached it.
	server string
	agreed int

	mu      sync.Mutex
	namedBy []string      // a key for each server that has got its name from this survey
	running chan struct{} // closed at the end of the search in progress; nil without one
	err     error         // of the last search
	next    time.Time     // a search that found nothing out is not repeated before
}

// NewSurvey returns the survey of the keys with a prefix. It sends nothing.
func NewSurvey(conn Runner, prefix string, samples int) *Survey {
	s := &Survey{conn: conn, prefix: prefix, nameKey: prefix + rand.Text() + ":lk-server", samples: samples}
	if in, ok := conn.(interface{ InProcess() bool }); ok && in.InProcess() { // see lockkeepertest
		s.spread.Store(int32(OnOneServer))
	}

	return s
}

// Known returns what is known without a request.
func (s *Survey) Known() Spread { return Spread(s.spread.Load()) }

// Find searches as FindSpread does, unless the result is known. Concurrent callers share one search.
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
		if err == nil { // otherwise the next search continues with the same names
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
