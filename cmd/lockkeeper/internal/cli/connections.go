package cli

import (
	"context"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// The smallest plans of services allow 20 connections, which the application needs too. go-redis closes an idle connection
// only when it takes it from its pool, and an idle process takes the same one again and again. So the binary closes the
// others itself. The pool checks each connection before it uses it, and drops a closed one.
const (
	keptConnections = 4               // to each server, subscriptions included
	spareTime       = 3 * time.Second // for which any further one has to be unused
)

// A dialFunc makes a connection.
type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// connections are those of one Redis client.
type connections struct {
	spareTime   time.Duration
	hasDialed   atomic.Bool // the client has tried to connect; bench has clients of its own instead
	hasAnswered atomic.Bool // a server has sent a reply, so the settings for TLS suit it

	mu   sync.Mutex
	open map[string][]*trackedConn // by address
	trim *time.Timer               // nil unless some server has too many
}

// newConnections returns an empty set. poolIdleTime is the time after which go-redis drops an idle connection unchecked.
func newConnections(poolIdleTime time.Duration) *connections {
	all := &connections{spareTime: spareTime, open: make(map[string][]*trackedConn)}
	if runtime.GOOS == "windows" { // there, go-redis has no other check
		all.spareTime += max(poolIdleTime, 0)
	}

	return all
}

// track returns a function that adds the connections of dial to the set.
func (all *connections) track(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		all.hasDialed.Store(true)
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}

		address = conn.RemoteAddr().String() // the URL and a cluster can have different names for one server
		tracked := &trackedConn{Conn: conn, all: all, address: address, usedAt: time.Now()}
		all.mu.Lock()
		defer all.mu.Unlock()

		all.open[address] = append(all.open[address], tracked)
		if all.trim == nil && len(all.open[address]) > keptConnections {
			all.trim = time.AfterFunc(all.spareTime, all.closeSpares)
		}

		return tracked, nil
	}
}

// closeSpares closes unused connections to the servers that have too many, and plans the next look if that is not enough.
func (all *connections) closeSpares() {
	all.mu.Lock()
	defer all.mu.Unlock()

	all.trim = nil
	for address, list := range all.open {
		excess := len(list) - keptConnections
		all.open[address] = slices.DeleteFunc(list, func(conn *trackedConn) bool {
			isClosed := excess > 0 && conn.closeIfSpare()
			if isClosed {
				excess--
			}

			return isClosed
		})
		if excess > 0 && all.trim == nil {
			all.trim = time.AfterFunc(all.spareTime/3, all.closeSpares)
		}
	}
}

func (all *connections) forget(conn *trackedConn) {
	all.mu.Lock()
	defer all.mu.Unlock()

	all.open[conn.address] = slices.DeleteFunc(all.open[conn.address], func(other *trackedConn) bool { return other == conn })
	if len(all.open[conn.address]) == 0 {
		delete(all.open, conn.address)
	}
}

// A trackedConn knows whether it is in use.
type trackedConn struct {
	net.Conn
	all     *connections
	address string

	mu       sync.Mutex
	usedAt   time.Time
	calls    int // reads and writes in progress; a subscription nearly always has one
	isClosed bool
}

// noteUse counts a call that begins or ends, and reports whether the connection is open.
func (c *trackedConn) noteUse(calls int) (isOpen bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.usedAt = time.Now()
	c.calls += calls
	return !c.isClosed
}

func (c *trackedConn) closeIfSpare() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.calls > 0 || time.Since(c.usedAt) < c.all.spareTime {
		return false
	}

	c.isClosed = true
	_ = c.Conn.Close() // nothing is on its way
	return true
}

func (c *trackedConn) Read(b []byte) (int, error) {
	c.noteUse(1)
	defer c.noteUse(-1)

	n, err := c.Conn.Read(b)
	if n > 0 && !c.all.hasAnswered.Load() && startsReply(b[0]) {
		c.all.hasAnswered.Store(true)
	}

	return n, err
}

// startsReply tells the first byte of a reply of Redis from that of an alert of TLS.
func startsReply(first byte) bool { return strings.IndexByte("+-*%$:", first) >= 0 }

func (c *trackedConn) Write(b []byte) (int, error) {
	c.noteUse(1)
	defer c.noteUse(-1)

	return c.Conn.Write(b)
}

func (c *trackedConn) Close() error {
	c.all.forget(c)
	return c.Conn.Close()
}

// SyscallConn is the pool's check before a request. It counts as a use, so that the connection stays open for that request.
func (c *trackedConn) SyscallConn() (syscall.RawConn, error) {
	if !c.noteUse(0) {
		return nil, net.ErrClosed
	}

	if socket, ok := c.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}

	return hiddenSocket{}, nil
}

// A hiddenSocket is that of a connection with TLS, whose bytes would tell the pool nothing.
type hiddenSocket struct{}

func (hiddenSocket) Control(func(uintptr)) error    { return nil }
func (hiddenSocket) Read(func(uintptr) bool) error  { return nil }
func (hiddenSocket) Write(func(uintptr) bool) error { return nil }
