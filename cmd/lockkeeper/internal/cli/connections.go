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

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// The smallest managed Redis plans allow 20 connections, which we share with the application. go-redis closes an idle
// connection only on checkout, and a quiet process keeps reusing the same one, so we close the spare connections
// ourselves. The pool checks each connection before use and discards closed ones.
const (
	keptConnections = 4               // per server, including subscriptions
	spareTime       = 3 * time.Second // idle time before an extra connection is closed
)

// A dialFunc opens a network connection.
type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// connections tracks the open connections of one Redis client.
type connections struct {
	spareTime    time.Duration
	hasDialed    atomic.Bool // false in bench, which connects with its own clients
	hasResponded atomic.Bool // a server has replied, so the TLS settings are correct

	mu   sync.Mutex
	open map[string][]*trackedConn // by address
	trim *time.Timer               // nil unless some server has too many
}

// newConnections returns an empty set. poolIdleTime is the idle time after which go-redis discards a connection without
// checking it.
func newConnections(poolIdleTime time.Duration) *connections {
	all := &connections{spareTime: spareTime, open: make(map[string][]*trackedConn)}
	if runtime.GOOS == "windows" { // go-redis relies on the idle timeout alone on Windows
		all.spareTime += max(poolIdleTime, 0)
	}

	return all
}

// track wraps dial so that new connections are added to the set.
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

// closeSpares closes idle connections to servers that have more than keptConnections. It reschedules itself while any
// server is still over that limit.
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

// A trackedConn is a connection that records when it is in use.
type trackedConn struct {
	net.Conn
	all     *connections
	address string

	hasRead   atomic.Bool
	isRefused atomic.Bool // the server was at maxclients

	mu       sync.Mutex
	usedAt   time.Time
	calls    int // reads and writes in progress; a subscription nearly always has one
	isClosed bool
}

// noteUse adjusts the number of calls in progress, updates the time of last use, and reports whether the connection is
// open.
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
	_ = c.Conn.Close() // no request is in flight
	return true
}

func (c *trackedConn) Read(b []byte) (int, error) {
	c.noteUse(1)
	defer c.noteUse(-1)

	n, err := c.Conn.Read(b)
	if n > 0 && !c.all.hasResponded.Load() && startsReply(b[0]) {
		c.all.hasResponded.Store(true)
	}

	isFirstReply := n > 0 && !c.hasRead.Swap(true)
	if isFirstReply && b[0] == '-' && script.HasTooManyClients(string(b[:n])) {
		c.isRefused.Store(true)
	}

	if c.isRefused.Load() { // go-redis ignores the error of its first read, which looks for push notifications
		return 0, maxClientsError{}
	}

	return n, err
}

// A maxClientsError replaces the reply with which a full server closes a new connection. go-redis would take that reply
// to mean that the server lacks HELLO, and report only the broken pipe of its next command. Like that, it is a net.Error.
type maxClientsError struct{}

func (maxClientsError) Error() string   { return "max number of clients reached" }
func (maxClientsError) Timeout() bool   { return false }
func (maxClientsError) Temporary() bool { return true }

// startsReply reports whether first begins a Redis reply, as opposed to a TLS alert.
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

// SyscallConn is called by the pool's health check before a request. It counts as a use, so that the connection stays
// open for that request.
func (c *trackedConn) SyscallConn() (syscall.RawConn, error) {
	if !c.noteUse(0) {
		return nil, net.ErrClosed
	}

	if socket, ok := c.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}

	return hiddenSocket{}, nil
}

// A hiddenSocket is a no-op syscall.RawConn for TLS connections, whose raw bytes are meaningless to the pool's health
// check.
type hiddenSocket struct{}

func (hiddenSocket) Control(func(uintptr)) error    { return nil }
func (hiddenSocket) Read(func(uintptr) bool) error  { return nil }
func (hiddenSocket) Write(func(uintptr) bool) error { return nil }
