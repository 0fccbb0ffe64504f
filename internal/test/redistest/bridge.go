package redistest

import (
	"bufio"
	"bytes"
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Bridge connects clients in a synctest bubble to real servers. The fake clock doesn't advance while a server
// handles a request, so clients don't time out on a slow host. Keys still expire in real time.
//
// Start the servers outside the bubble, and do not pause them. A Bridge carries neither TLS nor
// MULTI nor ASKING. The zero value is ready, and is safe for concurrent use.
type Bridge struct {
	silent sync.Map // addresses passed to DropTraffic
}

// MessageDelay is the longest time that a published message needs to cross a Bridge.
const MessageDelay = 20 * time.Millisecond

// AUTH without arguments fails with this message in every state and for every user, so it marks the end of the
// preceding replies. An unknown command wouldn't do: Valkey 9.1 can reply NOAUTH.
const endCommand, endMark = "AUTH", "wrong number of arguments for 'auth'"

// DropTraffic silently drops everything from and to a server.
func (b *Bridge) DropTraffic(addr string) { b.silent.Store(addr, true) }

// Conn returns a client that uses the bridge, and closes it when the test ends.
func (b *Bridge) Conn(tb testing.TB, addr string) *Conn {
	c := NewConn(addr)
	c.bridge = b
	tb.Cleanup(c.Close)
	return c
}

// Dial connects to a server. The goroutines of the connection end when it is closed, and the
// bubble waits for them.
func (b *Bridge) Dial(_ context.Context, network, addr string) (net.Conn, error) {
	server, err := net.Dial(network, addr)
	if err != nil {
		return nil, err
	}

	client, pipe := net.Pipe()
	commands, answers := make(chan []string, 64), make(chan []byte, 64) // a pipe has no buffers
	go func() {
		defer close(commands)

		w := &respConn{Conn: pipe, r: bufio.NewReader(pipe)}
		for command, err := w.read(); err == nil; command, err = w.read() {
			commands <- script.Texts(command)
		}
	}()

	go func() {
		defer close(answers)
		defer server.Close()

		b.forward(addr, &respConn{Conn: server, r: bufio.NewReader(server)}, commands, answers)
	}()

	go func() {
		defer pipe.Close()

		for answer := range answers {
			_, _ = pipe.Write(answer) // the client may have gone
		}
	}()

	return client, nil
}

// forward relays commands and replies until either side disconnects. It polls for messages, because a goroutine
// blocked on the socket would stop the fake clock forever.
func (b *Bridge) forward(addr string, server *respConn, commands <-chan []string, answers chan<- []byte) {
	var poll <-chan time.Time
	for {
		var command []string
		select {
		case <-poll:
		case command = <-commands:
			if command == nil {
				return
			}

			if strings.EqualFold(command[0], "subscribe") {
				poll = time.Tick(MessageDelay)
			}
		}

		if _, silent := b.silent.Load(addr); silent {
			continue
		}

		answer, err := server.exchange(command)
		if answer != nil {
			answers <- answer
		}

		if err != nil {
			return
		}
	}
}

// exchange sends a command, unless that is nil, and returns all that the server has sent since
// the last call.
func (c *respConn) exchange(command []string) (answer []byte, err error) {
	if command != nil {
		_ = c.send(command...) // on a broken connection, the read fails too
	}

	_ = c.send(endCommand)
	for {
		line, err := c.r.ReadBytes('\n')
		if err != nil || bytes.Contains(line, []byte(endMark)) {
			return answer, err
		}

		answer = append(answer, line...)
	}
}

// overBridge runs a test of a client library in a bubble.
func overBridge(t *testing.T, name string, test func(*testing.T, *Bridge)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(func() { time.Sleep(waitTimeout) }) // goroutines of a library may outlive its Close
			test(t, new(Bridge))
		})
	})
}
