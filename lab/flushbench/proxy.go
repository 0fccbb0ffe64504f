package main

import (
	"bytes"
	"context"
	"errors"
	"hash/crc32"
	"net"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A network has a proxy for each server of a measurement. The proxies delay replies, and count round trips.
type network struct {
	delay   time.Duration
	ctx     context.Context // ends with close
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex // guards the rest, and the counts of the proxies
	proxies []*proxy
	asked   map[request]bool // since the last commit; nil without a proxy that sees the commits
}

type proxy struct {
	*network
	target     string
	isDatabase bool
	all        int // round trips
	counted    int // of these, the ones that count for the targets
}

// A request stands for the bytes that were sent to a server of Redis.
type request struct {
	to       *proxy
	size     int
	checksum uint32
}

// trips are counts of round trips.
type trips struct {
	redis    int // to the busiest server
	allRedis int // the same with those that go by the clock
	database int
}

func newNetwork(delay time.Duration) *network {
	ctx, cancel := context.WithCancel(context.Background())
	return &network{delay: delay, ctx: ctx, cancel: cancel}
}

// close ends the proxies and their connections.
func (n *network) close() {
	n.cancel()
	n.running.Wait()
}

// add starts a proxy for a server, and returns its address.
func (n *network) add(target string, isDatabase bool) (string, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}

	context.AfterFunc(n.ctx, func() { _ = listener.Close() }) // Accept sees it
	p := &proxy{network: n, target: target, isDatabase: isDatabase}
	n.mu.Lock()
	defer n.mu.Unlock()

	n.proxies = append(n.proxies, p)
	if isDatabase {
		n.asked = make(map[request]bool)
	}

	n.running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}

			n.running.Go(func() { p.relay(client) })
		}
	})
	return listener.Addr().String(), nil
}

// takeTrips returns the counts, and starts them again.
func (n *network) takeTrips() (t trips) {
	n.mu.Lock()
	defer n.mu.Unlock()

	for _, p := range n.proxies {
		if p.isDatabase {
			t.database = p.all
		} else {
			t.redis = max(t.redis, p.counted)
			t.allRedis = max(t.allRedis, p.all)
		}

		p.all, p.counted = 0, 0
	}

	clear(n.asked)
	return t
}

// byTheClock matches what a worker sends whether it has rows or not: its reports, its probes and its lock.
var byTheClock = regexp.MustCompile(`:members\r|lk-probe|lk1:|\nget\r\n.3\r\nids\r`)

// count counts the round trip that begins with these bytes. A request that Redis gets again before the next commit is a
// poll, and counts once.
func (p *proxy) count(data []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.isDatabase {
		p.all++
		if bytes.Contains(bytes.ToLower(data[max(0, len(data)-128):]), []byte("commit")) {
			clear(p.asked)
		}

		return
	}

	if data[0] != '*' { // the rest of a long pipeline, whose first replies have arrived
		return
	}

	p.all++
	r := request{to: p}
	if len(data) >= 600 || !bytes.Contains(data, []byte("lk-witness")) { // polls of single witnesses differ in their keys
		r = request{p, len(data), crc32.ChecksumIEEE(data)}
	}

	if !p.asked[r] && !byTheClock.Match(data[:min(len(data), 1024)]) {
		p.counted++
	}

	if p.asked != nil {
		p.asked[r] = true
	}
}

// A piece is what one read has returned.
type piece struct {
	data [256 << 10]byte
	size int
	due  time.Time
}

var sparePieces = sync.Pool{New: func() any { return new(piece) }}

// A link is one connection through a proxy. A round trip begins whenever the client writes after it has got a reply.
type link struct {
	*proxy
	client, server net.Conn
	isAsking       atomic.Bool
}

// relay serves a client until one side ends. Requests pass at once, and replies bear the whole delay. Each piece of a
// reply has its own time, so a long reply is late only once.
func (p *proxy) relay(client net.Conn) {
	server, err := net.Dial("tcp", p.target)
	if err != nil {
		_ = client.Close() // the client reports it
		return
	}

	hangUp := func() { _ = errors.Join(client.Close(), server.Close()) } // ends all reads and writes
	defer context.AfterFunc(p.ctx, hangUp)()

	l := &link{proxy: p, client: client, server: server}
	replies := make(chan *piece, 1024)
	p.running.Go(func() {
		defer hangUp()

		l.passRequests()
	})
	p.running.Go(func() { l.readReplies(replies) })
	l.passReplies(replies)
	hangUp()
	for range replies { // lets the reader end
	}
}

func (l *link) passRequests() {
	buffer := sparePieces.Get().(*piece)
	defer sparePieces.Put(buffer)

	for {
		size, err := l.client.Read(buffer.data[:])
		if err != nil {
			return
		}

		if !l.isAsking.Swap(true) {
			l.count(buffer.data[:size])
		}

		if _, err := l.server.Write(buffer.data[:size]); err != nil {
			return
		}
	}
}

func (l *link) readReplies(replies chan<- *piece) {
	defer close(replies)

	for {
		reply := sparePieces.Get().(*piece)
		size, err := l.server.Read(reply.data[:])
		if err != nil {
			return
		}

		reply.size = size
		reply.due = time.Now().Add(l.delay)
		replies <- reply
	}
}

func (l *link) passReplies(replies <-chan *piece) {
	alarm, err := rig.NewAlarm()
	if err != nil {
		return
	}
	defer alarm.Close()

	for reply := range replies {
		if alarm.SleepUntil(reply.due) != nil {
			return
		}

		l.isAsking.Store(false)
		if _, err := l.client.Write(reply.data[:reply.size]); err != nil {
			return
		}

		sparePieces.Put(reply)
	}
}

// timePing returns the median time of a PING through a proxy with a delay.
func timePing(ctx context.Context, target string, delay time.Duration) (time.Duration, error) {
	n := newNetwork(delay)
	defer n.close()

	addr, err := n.add(target, false)
	if err != nil {
		return 0, err
	}

	rdb := newClient([]string{addr}, nil)
	defer func() { _ = rdb.Close() }() // all requests have ended

	times := make([]time.Duration, 101)
	for i := range times {
		began := time.Now()
		if err := rdb.Ping(ctx).Err(); err != nil {
			return 0, err
		}

		times[i] = time.Since(began)
	}

	slices.Sort(times)
	return times[len(times)/2], nil
}
