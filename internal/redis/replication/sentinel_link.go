package replication

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// ErrSentinelRefuses indicates a wrong primary name or password. Retrying doesn't help.
var ErrSentinelRefuses = errors.New("a Sentinel refuses to describe the primary")

// A sentinelLink is a connection to one Sentinel. It speaks RESP2 itself, because no Redis client gives
// access to its own connections to the Sentinels.
type sentinelLink struct {
	cfg    *SentinelConfig
	addr   string
	conn   net.Conn // nil while disconnected
	used   time.Time
	failed time.Time
	view   View // its last response that belonged to this deployment
}

type sentinelResult struct {
	view View
	err  error
}

// maxIdle is how long an unused connection is trusted: a firewall may drop it silently.
const maxIdle = time.Minute

func (l *sentinelLink) close() {
	if l.conn != nil {
		_ = l.conn.Close() // the connection is discarded either way
		l.conn = nil
	}
}

func (l *sentinelLink) query(ctx context.Context) sentinelResult {
	if time.Since(l.used) > maxIdle {
		l.close()
	}

	l.used = time.Now()
	reused := l.conn != nil
	replies, err := l.exchange(ctx)
	if err != nil && reused && ctx.Err() == nil {
		replies, err = l.exchange(ctx)
	}

	if err != nil {
		return sentinelResult{err: err}
	}

	for _, reply := range replies[:2] {
		if refusal, ok := reply.(errorReply); ok {
			l.close()
			return sentinelResult{err: l.explain(string(refusal))}
		}
	}

	return sentinelResult{view: View{Replicas: watchedList(replies[0]), Primary: watched(replies[1]), Peers: watchedList(replies[2])}}
}

func (l *sentinelLink) explain(refusal string) error {
	switch {
	case script.Denied(refusal):
		return fmt.Errorf("%w: the Sentinel user needs the permissions +sentinel|master +sentinel|replicas", ErrCantWait)
	case strings.Contains(refusal, "subcommand"):
		return fmt.Errorf("%w: the Sentinel at %s replied: %s", ErrCantWait, l.addr, refusal)
	case script.Classify(script.Code(refusal), refusal) == script.Transient:
		return errors.New(refusal)
	}

	return fmt.Errorf("%w %q: %s replied: %s; check the address, the name and the password", ErrSentinelRefuses, l.cfg.Name, l.addr, refusal)
}

// exchange returns the replies to SENTINEL REPLICAS, MASTER and SENTINELS. This order ensures that a failover that
// completes between the commands is visible in one of the first two replies.
func (l *sentinelLink) exchange(ctx context.Context) (replies []any, err error) {
	var commands [][]string
	if l.conn == nil {
		conn, err := l.cfg.Dial(ctx, "tcp", l.addr)
		if err != nil {
			return nil, err
		}

		l.conn = conn
		username, password := l.cfg.Username, l.cfg.Password
		if l.cfg.CredentialsProvider != nil {
			username, password = l.cfg.CredentialsProvider()
		}

		switch { // if AUTH fails and is needed, the next replies say so
		case username != "":
			commands = append(commands, []string{"AUTH", username, password})
		case password != "":
			commands = append(commands, []string{"AUTH", password})
		}
	}

	authReplies, conn := len(commands), l.conn
	for _, what := range []string{"REPLICAS", "MASTER", "SENTINELS"} {
		commands = append(commands, []string{"SENTINEL", what, l.cfg.Name})
	}

	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	if _, err = conn.Write(encodeCommands(commands)); err == nil {
		replies, err = readReplies(bufio.NewReader(io.LimitReader(conn, maxReplyBytes)), len(commands))
	}

	if !stop() || err != nil {
		l.close()
	}

	if err != nil {
		return nil, err
	}

	return replies[authReplies:], nil
}

func encodeCommands(commands [][]string) (request []byte) {
	for _, words := range commands {
		request = fmt.Appendf(request, "*%d\r\n", len(words))
		for _, word := range words {
			request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(word), word)
		}
	}

	return request
}

// maxReplyBytes is enough for a thousand replicas.
const maxReplyBytes = 1 << 20

type errorReply string

// readReplies reads n replies: strings, errorReplies and lists of them.
func readReplies(in *bufio.Reader, n int) (replies []any, err error) {
	for range n {
		line, err := in.ReadString('\n')
		if err != nil {
			return nil, err
		}

		text := strings.TrimSpace(line[1:])
		size, _ := strconv.Atoi(text)
		var reply any = text
		switch kind := line[0]; {
		case kind == '-':
			reply = errorReply(text)
		case kind == '*':
			reply, err = readReplies(in, size)
		case kind == '+', kind == ':', kind == '$' && size < 0:
		case kind == '$' && size < maxReplyBytes:
			bulk := make([]byte, size+len("\r\n"))
			_, err = io.ReadFull(in, bulk)
			reply = string(bulk[:size])
		default:
			err = errors.New("the response is not valid RESP")
		}

		if err != nil {
			return nil, err
		}

		replies = append(replies, reply)
	}

	return replies, nil
}

func watched(reply any) Watched {
	w, texts := make(Watched), script.Texts(reply)
	for i := 1; i < len(texts); i += 2 {
		w[texts[i-1]] = texts[i]
	}

	return w
}

func watchedList(reply any) (all []Watched) {
	list, _ := reply.([]any)
	for _, item := range list {
		all = append(all, watched(item))
	}

	return all
}
