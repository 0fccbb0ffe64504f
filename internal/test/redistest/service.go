package redistest

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// A Service rewrites a real server's traffic to emulate another product's documented behavior. Any function may be
// nil.
type Service struct {
	// Command rewrites a client's command.
	Command func(words []string) []string

	// Text rewrites a string in a reply.
	Text func(text string) string

	// Error rewrites an error line.
	Error func(line string) string

	TLS            bool // with a certificate of an authority of its own
	MaxConnections int  // 0 is no limit
}

// Start returns the address of the service in front of a server, and stops it when the test ends.
func (s Service) Start(tb testing.TB, server *Server) (addr string) {
	tb.Helper()
	listener := listen(tb)
	if s.TLS {
		listener = tls.NewListener(listener, serverConfig(tb))
	}

	var links sync.WaitGroup
	var open atomic.Int64
	links.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}

			links.Go(func() {
				defer client.Close()
				defer open.Add(-1)

				if n := open.Add(1); s.MaxConnections > 0 && n > int64(s.MaxConnections) {
					_, _ = io.WriteString(client, "-ERR max number of clients reached\r\n")
					return
				}

				s.serve(client, server.Addr())
			})
		}
	})
	tb.Cleanup(func() {
		_ = listener.Close() // Accept sees it
		links.Wait()
	})

	return NewProxy(tb, listener.Addr().String()).Addr() // it ends first, and closes all connections
}

func (s Service) serve(client net.Conn, target string) {
	server, err := net.DialTimeout("tcp", target, waitTimeout)
	if err != nil {
		return
	}

	var replies sync.WaitGroup
	defer replies.Wait()
	defer server.Close()

	replies.Go(func() {
		defer client.Close()

		s.passReplies(bufio.NewReader(server), client)
	})

	s.passCommands(&respConn{Conn: client, r: bufio.NewReader(client)}, &respConn{Conn: server})
}

func (s Service) passCommands(client, server *respConn) {
	for {
		command, err := client.read()
		if err != nil {
			return
		}

		var words []string
		for _, word := range command.([]any) {
			words = append(words, word.(string))
		}

		if s.Command != nil {
			words = s.Command(words)
		}

		if server.send(words...) != nil {
			return
		}
	}
}

// passReplies inspects only strings, so it supports both RESP2 and RESP3. Data that arrives together is forwarded
// together, because go-redis 9.20 drops a subscription if a push message arrives without its name.
func (s Service) passReplies(server *bufio.Reader, conn io.Writer) {
	client := bufio.NewWriter(conn)
	for {
		if server.Buffered() == 0 && client.Flush() != nil {
			return
		}

		line, err := server.ReadString('\n')
		if err != nil {
			return
		}

		size, err := strconv.Atoi(strings.TrimSpace(line[1:]))
		if s.Text != nil && strings.Contains("$=", line[:1]) && err == nil && size >= 0 {
			body := make([]byte, size+2)
			if _, err := io.ReadFull(server, body); err != nil {
				return
			}

			text := s.Text(string(body[:size]))
			line = fmt.Sprintf("%c%d\r\n%s\r\n", line[0], len(text), text)
		}

		if s.Error != nil && line[0] == '-' {
			line = s.Error(line)
		}

		if _, err := io.WriteString(client, line); err != nil {
			return
		}
	}
}

// WithPolicy returns a service that reports another eviction policy than the server's noeviction. Upstash has
// optimistic-volatile (https://upstash.com/docs/redis/features/eviction), and Dragonfly in cache mode has eviction.
func WithPolicy(policy string) Service {
	return Service{Text: strings.NewReplacer("maxmemory_policy:noeviction", "maxmemory_policy:"+policy).Replace}
}

// WithoutInfoInScripts returns a service that answers INFO, but not in a script, as Redis Cloud and Redis Software do:
// https://redis.io/docs/latest/operate/rs/references/compatibility/commands/server/
func WithoutInfoInScripts() Service {
	return Restrictions{RefusedInScripts: []string{"INFO"}}.Service()
}
