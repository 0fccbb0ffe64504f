package redistest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// A respConn is a single RESP2 connection.
type respConn struct {
	net.Conn
	r   *bufio.Reader
	buf []byte
}

// past is a deadline that interrupts reads and writes in progress.
var past = time.Unix(1, 0)

// bind interrupts c's reads and writes when ctx is done, until stop is called. If stop returns false, ctx was already
// done and c must be discarded.
func (c *respConn) bind(ctx context.Context) (stop func() bool) {
	deadline, _ := ctx.Deadline()
	_ = c.SetDeadline(deadline) // fails on a closed connection, and so will its use
	return context.AfterFunc(ctx, func() { _ = c.SetDeadline(past) })
}

func (c *respConn) roundTrip(args []string) (any, error) {
	if err := c.send(args...); err != nil {
		return nil, err
	}

	return c.read()
}

func (c *respConn) send(args ...string) error {
	b := strconv.AppendInt(append(c.buf[:0], '*'), int64(len(args)), 10)
	for _, arg := range args {
		b = strconv.AppendInt(append(b, "\r\n$"...), int64(len(arg)), 10)
		b = append(append(b, "\r\n"...), arg...)
	}

	b = append(b, "\r\n"...)
	c.buf = b
	_, err := c.Write(b)
	return err
}

// read reads one reply. If an array contains an error, it consumes the whole array and returns that error.
func (c *respConn) read() (any, error) {
	line, err := c.r.ReadString('\n')
	if err != nil {
		return nil, err
	}

	if len(line) < 3 || line[len(line)-2] != '\r' {
		return nil, fmt.Errorf("redistest: bad reply %q", line)
	}

	body := line[1 : len(line)-2]
	switch line[0] {
	case '+':
		return body, nil
	case '-':
		return nil, lockkeeper.NewReplyError(body)
	}

	n, err := strconv.ParseInt(body, 10, 64)
	switch {
	case err != nil:
		return nil, fmt.Errorf("redistest: bad reply %q", line)
	case line[0] == ':':
		return n, nil
	case n < 0 && (line[0] == '$' || line[0] == '*'):
		return nil, nil
	case line[0] == '$':
		b := make([]byte, n+2)
		_, err := io.ReadFull(c.r, b)
		return string(b[:n]), err
	case line[0] == '*':
		return c.readArray(n)
	}

	return nil, fmt.Errorf("redistest: bad reply %q", line)
}

func (c *respConn) readArray(n int64) (any, error) {
	array := make([]any, n)
	var first error
	for i := range array {
		v, err := c.read()
		if _, isReply := replyCode(err); err != nil && !isReply {
			return nil, err
		}

		if first == nil {
			first = err
		}

		array[i] = v
	}

	if first != nil {
		return nil, first
	}

	return array, nil
}

// listen subscribes and receives until anything fails, or ctx ends.
func (c *respConn) listen(ctx context.Context, ping time.Duration, channel string, ready func(), message func(string)) error {
	if err := c.send("SUBSCRIBE", channel); err != nil {
		return err
	}

	for {
		reply, err := c.receive(ctx, ping)
		if err != nil {
			return err
		}

		push, _ := reply.([]any)
		if len(push) == 0 {
			return fmt.Errorf("redistest: bad push %v", reply)
		}

		if err := ctx.Err(); err != nil {
			return err
		}

		switch push[0] {
		case "subscribe":
			ready()
		case "message":
			message(push[2].(string))
		}
	}
}

// receive waits for the next push for as long as the server answers pings. It peeks first, so
// that a timeout never cuts a message in two.
func (c *respConn) receive(ctx context.Context, ping time.Duration) (any, error) {
	for pinged := false; ; pinged = true {
		_ = c.SetReadDeadline(time.Now().Add(ping)) // as in bind
		if ctx.Err() != nil {
			return nil, ctx.Err() // bind's deadline may have come before this one
		}

		_, err := c.r.Peek(1)
		if err == nil {
			return c.read()
		}

		var timeout net.Error
		if pinged || !errors.As(err, &timeout) || !timeout.Timeout() {
			return nil, err
		}

		if err := c.send("PING"); err != nil {
			return nil, err
		}
	}
}
