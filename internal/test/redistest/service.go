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

// A Service makes a real server answer as the documentation of another product says. Each function may be nil.
type Service struct {
	// Command returns the command that the server gets in the place of the client's.
	Command func(words []string) []string

	// Text returns what the client gets in the place of a string in a reply.
	Text func(text string) string

	// Error does the same for the line of an error.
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
	server, err := net.DialTimeout("tcp", target, patience)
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
	s.passCommands(&wire{Conn: client, r: bufio.NewReader(client)}, &wire{Conn: server})
}

func (s Service) passCommands(client, server *wire) {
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

// passReplies works in RESP2 and RESP3, because it looks only at strings. It passes on in one piece what has come in
// one, as a server does: go-redis 9.20 ends a subscription if a push message arrives without its name.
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
