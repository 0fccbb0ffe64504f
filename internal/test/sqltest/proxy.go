package sqltest

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
)

// A Proxy imitates the failures of a hosted service's proxy for PostgreSQL. It doesn't support TLS. The message formats
// are in https://www.postgresql.org/docs/current/protocol-message-formats.html.
type Proxy struct {
	listener net.Listener
	server   *Server
	running  sync.WaitGroup

	mu           sync.Mutex
	isReadOnly   map[net.Conn]bool // has an entry for each client
	rejectLogins bool
	failOn       []byte
	failuresLeft int
}

// Supavisor's messages for a full pool and for a crashed server handler, both with SQLSTATE XX000.
const (
	poolIsFull    = "(EMAXCONN) max client connections reached, limit: 200"
	handlerExited = "(EDBHANDLEREXITED) DbHandler exited. Check logs for more information"
)

// StartProxy starts a Proxy that forwards to a server until the test ends.
func StartProxy(tb testing.TB, server *Server) *Proxy {
	tb.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}

	p := &Proxy{listener: listener, server: server, isReadOnly: make(map[net.Conn]bool)}
	accepting := make(chan struct{})
	go func() {
		defer close(accepting)
		p.accept()
	}()
	tb.Cleanup(func() {
		_ = listener.Close()
		<-accepting
		p.mu.Lock()
		for client := range p.isReadOnly {
			_ = client.Close()
		}
		p.mu.Unlock()
		p.running.Wait()
	})
	return p
}

// URL replaces the server's address in one of its URLs with the proxy's.
func (p *Proxy) URL(direct string) string {
	return strings.Replace(direct, p.server.Addr(), p.listener.Addr().String(), 1)
}

// RejectLogins sets whether new clients are told that the pool is full.
func (p *Proxy) RejectLogins(reject bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rejectLogins = reject
}

// Fail answers the next requests that contain text with a FATAL error, and closes their connections. It spares requests
// to lockkeeper_parked.
func (p *Proxy) Fail(text string, times int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failOn = []byte(text)
	p.failuresLeft = times
}

// FailuresLeft returns how many of the failures that Fail has ordered are still to come.
func (p *Proxy) FailuresLeft() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failuresLeft
}

// SwitchOver makes the transactions of all open connections read-only, as on a former primary.
func (p *Proxy) SwitchOver() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for client := range p.isReadOnly {
		p.isReadOnly[client] = true
	}
}

func (p *Proxy) accept() {
	for {
		client, err := p.listener.Accept()
		if err != nil {
			return
		}

		p.mu.Lock()
		p.isReadOnly[client] = false
		p.mu.Unlock()
		p.running.Go(func() { p.serve(client) })
	}
}

func (p *Proxy) serve(client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", p.server.Addr())
	if err != nil {
		return
	}
	defer server.Close()
	p.running.Go(func() {
		_, _ = io.Copy(client, server)
		_ = client.Close()
	})

	buffer := make([]byte, 1<<16)
	for isLogin := true; ; isLogin = false {
		n, err := client.Read(buffer)
		if err != nil {
			return
		}
		request, failure := p.filter(client, buffer[:n], isLogin)
		if failure != "" {
			_, _ = client.Write(message('E', "SFATAL\x00CXX000\x00M"+failure+"\x00\x00"))
			return
		}
		if _, err := server.Write(request); err != nil {
			return
		}
	}
}

// filter returns the request to forward, or the message of the error to answer with.
func (p *Proxy) filter(client net.Conn, request []byte, isLogin bool) (forwarded []byte, failure string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	const header = 5 // the type and the length
	isBegin := len(request) > header && request[0] == 'Q' && bytes.HasPrefix(request[header:], []byte("begin"))
	switch {
	case isLogin && p.rejectLogins:
		return nil, poolIsFull
	case p.failuresLeft > 0 && bytes.Contains(request, p.failOn) && !bytes.Contains(request, []byte("lockkeeper_parked")):
		p.failuresLeft--
		return nil, handlerExited
	case isBegin && p.isReadOnly[client]:
		return message('Q', "begin read only\x00"), ""
	}
	return request, ""
}

func message(kind byte, body string) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(body)+4)), body...)
}
