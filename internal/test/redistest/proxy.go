package redistest

import (
	"bytes"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"time"
)

// A Proxy is a TCP proxy that injects network faults. Clients connect to Addr. It is safe for concurrent use.
type Proxy struct {
	listen net.Listener
	wg     sync.WaitGroup // every goroutine of the proxy

	mu            sync.Mutex
	target        string
	closed        bool
	refuse        bool
	lose          [2]bool // whether to drop data, by direction
	droppedIP     string  // drop traffic for this client IP address
	allowedTarget string  // if set, drop traffic for every server except this one
	delay         time.Duration
	rewording     *strings.Replacer // applied to replies; may be nil
	streams       map[*link]struct{}
}

// The two directions of a link.
const (
	requests = iota // from the client to the server
	replies
)

// NewProxy starts a proxy in front of target, and stops it when the test ends.
func NewProxy(tb testing.TB, target string) *Proxy {
	tb.Helper()
	p := &Proxy{listen: listen(tb), target: target, streams: make(map[*link]struct{})}
	p.wg.Go(func() { p.accept(p.listen, "") })
	tb.Cleanup(p.close)
	return p
}

func listen(tb testing.TB) net.Listener {
	tb.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatalf("redistest: %v", err)
	}

	return l
}

// Add opens another listener that forwards to target. Injected faults apply to all of the proxy's listeners.
func (p *Proxy) Add(tb testing.TB, target string) (addr string) {
	tb.Helper()
	l := listen(tb)
	p.wg.Go(func() { p.accept(l, target) })
	tb.Cleanup(func() { _ = l.Close() }) // accept sees it
	return l.Addr().String()
}

// portOf returns the port of a proxy.
func portOf(p *Proxy) int { return p.listen.Addr().(*net.TCPAddr).Port }

// Addr returns host and port, for clients.
func (p *Proxy) Addr() string { return p.listen.Addr().String() }

// Redirect routes new connections to another server and leaves existing ones alone, like a managed Redis endpoint
// after a failover.
func (p *Proxy) Redirect(target string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.target = target
}

// DropTraffic silently discards data in both directions. Connections stay open and new ones are accepted, but neither
// side notices if the other closes.
func (p *Proxy) DropTraffic() { p.set(true, true) }

// DropReplies forwards requests but discards replies, so clients can't tell whether a request ran.
func (p *Proxy) DropReplies() { p.set(false, true) }

// DropTrafficFrom is DropTraffic for the clients at one IP address.
func (p *Proxy) DropTrafficFrom(ip string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.droppedIP = ip
}

// DropTrafficExcept is DropTraffic for all servers but one.
func (p *Proxy) DropTrafficExcept(target string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.allowedTarget = target
}

// Heal undoes RefuseNew and the Drop methods. It resets connections that have lost data, since they are unusable.
func (p *Proxy) Heal() {
	p.set(false, false)
	p.DropTrafficFrom("")
	p.DropTrafficExcept("")
	p.RefuseNew(false)
	p.cut(func(l *link) bool { return l.isLossy() })
}

// ResetConnections breaks every connection immediately, with a reset for both sides.
func (p *Proxy) ResetConnections() { p.cut(func(*link) bool { return true }) }

// Delay adds latency d in each direction. It delays data, but not connection setup.
func (p *Proxy) Delay(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.delay = d
}

// Reword changes the code of error replies, as some managed services do. It misses a code that spans two reads.
func (p *Proxy) Reword(code, replacement string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.rewording = strings.NewReplacer("-"+code, "-"+replacement)
}

func (p *Proxy) reword(data []byte, direction int) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.rewording == nil || direction != replies {
		return bytes.Clone(data)
	}

	return []byte(p.rewording.Replace(string(data)))
}

// RefuseNew sets whether new connections are reset immediately. Existing ones are unaffected.
func (p *Proxy) RefuseNew(refuse bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.refuse = refuse
}

func (p *Proxy) set(loseRequests, loseReplies bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.lose[requests], p.lose[replies] = loseRequests, loseReplies
}

func (p *Proxy) cut(which func(*link) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for l := range p.streams {
		if which(l) {
			l.reset()
		}
	}
}

func (p *Proxy) count(which func(*link) bool) int {
	p.mu.Lock()
	defer p.mu.Unlock()

	n := 0
	for l := range p.streams {
		if which(l) {
			n++
		}
	}

	return n
}

func (p *Proxy) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	_ = p.listen.Close() // accept sees it
	p.ResetConnections()
	p.wg.Wait()
}

func (p *Proxy) accept(from net.Listener, target string) {
	for {
		client, err := from.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}

		if err == nil {
			p.serve(client, target)
		}
	}
}

// serve handles a new connection. An empty target means the proxy's current one.
func (p *Proxy) serve(client net.Conn, target string) {
	l := &link{proxy: p, ip: client.RemoteAddr().(*net.TCPAddr).IP.String(), done: make(chan struct{})}
	l.ends[requests] = client
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.closed || p.refuse {
		l.reset()
		return
	}

	p.streams[l] = struct{}{}
	if l.target = target; target == "" {
		l.target = p.target
	}

	if p.losesLocked(l, requests) {
		// It never reaches the server, so that it can't be healed.
		l.markLossy()
		p.wg.Go(func() {
			defer p.forget(l)

			l.read(requests, nil)
			l.close()
		})
		return
	}

	p.wg.Go(l.connect)
}

// state returns the current faults for one direction of a link. It records data loss under the lock, so that Heal
// can't miss it.
func (p *Proxy) state(l *link, direction int) (lose bool, delay time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if lose = p.losesLocked(l, direction); lose {
		l.markLossy()
	}

	return lose, p.delay
}

func (p *Proxy) losesLocked(l *link, direction int) bool {
	return p.lose[direction] || p.droppedIP != "" && p.droppedIP == l.ip || p.allowedTarget != "" && p.allowedTarget != l.target
}

func (p *Proxy) forget(l *link) {
	p.mu.Lock()
	defer p.mu.Unlock()

	delete(p.streams, l)
}

// A link is a proxied connection. ends[requests] is the client side, and ends[replies] is the server side.
type link struct {
	proxy  *Proxy
	ip     string        // of the client
	target string        // the address of the server
	done   chan struct{} // closed by reset

	mu     sync.Mutex
	ends   [2]net.Conn
	lossy  bool
	closed bool
}

// A chunk is the data of one read. Without data it is the end of the stream.
type chunk struct {
	data []byte
	due  time.Time
}

// connect dials the server and moves bytes until either side ends.
func (l *link) connect() {
	defer l.proxy.forget(l)

	server, err := net.DialTimeout("tcp", l.target, waitTimeout)
	if err != nil || !l.join(server) {
		l.reset()
		return
	}

	var wg sync.WaitGroup
	for _, direction := range []int{requests, replies} {
		chunks := make(chan chunk, 1024)
		wg.Go(func() { l.read(direction, chunks) })
		wg.Go(func() { l.write(direction, chunks) })
	}

	wg.Wait()
	l.reset()
}

// join attaches the server connection, unless the link is already closed.
func (l *link) join(server net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.closed {
		_ = server.Close() // unused
		return false
	}

	l.ends[replies] = server
	return true
}

// read reads from one end of the link. If chunks is nil, it discards the data.
func (l *link) read(direction int, chunks chan<- chunk) {
	if chunks != nil {
		defer close(chunks)
	}

	from := l.ends[direction]
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		lose, delay := l.proxy.state(l, direction)
		if !lose && chunks != nil && (n > 0 || err != nil) {
			l.deliver(chunks, chunk{l.proxy.reword(buf[:n], direction), time.Now().Add(delay)})
		}

		if err != nil {
			return
		}
	}
}

func (l *link) deliver(chunks chan<- chunk, c chunk) {
	select {
	case chunks <- c:
	case <-l.done:
	}
}

// write forwards each chunk when it is due. EOF closes the link, unless it is dropped too.
func (l *link) write(direction int, chunks <-chan chunk) {
	to := l.ends[1-direction]
	for c := range chunks {
		l.wait(c.due)
		if lose, _ := l.proxy.state(l, direction); lose {
			continue
		}

		if len(c.data) == 0 {
			l.close()
			return
		}

		if _, err := to.Write(c.data); err != nil {
			l.close()
			return
		}
	}
}

// wait blocks until due, or until the link is closed.
func (l *link) wait(due time.Time) {
	d := time.Until(due)
	if d <= 0 {
		return
	}

	timer := time.NewTimer(d)
	defer timer.Stop()

	select {
	case <-timer.C:
	case <-l.done:
	}
}

func (l *link) markLossy() {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.lossy = true
}

func (l *link) isLossy() bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	return l.lossy
}

// reset aborts both connections with a TCP reset, and close shuts them down gracefully.
func (l *link) reset() { l.end(true) }
func (l *link) close() { l.end(false) }

func (l *link) end(reset bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.closed {
		return
	}

	l.closed = true
	close(l.done)
	for _, conn := range l.ends {
		if conn == nil {
			continue
		}

		if tcp, ok := conn.(*net.TCPConn); ok && reset {
			_ = tcp.SetLinger(0)
		}

		_ = conn.Close() // the connection is given up anyway
	}
}
