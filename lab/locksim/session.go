package locksim

import (
	"bufio"
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// A session is the server's side of one connection.
type session struct {
	s    *server
	l    *link
	end  *wire
	in   *bufio.Reader
	gone atomic.Bool // the connection was cut: requests that have not run never will
	dead atomic.Bool // nothing arrives any more, and neither side notices

	writing sync.Mutex
	proto   int

	subscribed atomic.Int32
	listening  sync.WaitGroup
	ctx        context.Context // ends with the session
	stop       context.CancelFunc
}

func newSession(s *server, l *link, end *wire) *session {
	c := &session{s: s, l: l, end: end, in: bufio.NewReaderSize(end, 512), proto: 2}
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c
}

// kill resets the connection.
func (c *session) kill() {
	c.gone.Store(true)
	c.end.cut()
	c.stop()
}

func (c *session) deaden() { c.dead.Store(true) }

func (c *session) isSubscribed() bool { return c.subscribed.Load() > 0 }

// serve answers requests until the connection ends.
func (c *session) serve() {
	defer c.l.remove(c)

	for {
		args, err := readCommand(c.in)
		if err != nil || len(args) == 0 || !c.answer(args) {
			break
		}
	}

	if c.isSubscribed() {
		c.linger()
	}

	_ = c.end.Close()
	c.stop()
	c.listening.Wait()
}

// linger waits until the server notices that the client has gone. Until then, the client counts as a
// subscriber.
func (c *session) linger() {
	for !c.gone.Load() && (c.dead.Load() || c.l.silent() > 0) {
		if c.dead.Load() {
			<-c.ctx.Done()
			return
		}

		if sleep(c.ctx, c.l.silent()) != nil {
			return
		}
	}
}

// answer handles one command. It returns false if the connection has ended.
func (c *session) answer(args []string) bool {
	verb := strings.ToUpper(args[0])
	isScript := verb == "EVAL" || verb == "EVALSHA"
	var f fault
	if isScript {
		f, _ = c.l.take(kindOfScript(args))
		if f.Kind != "" {
			c.s.sim.happened(f)
		}
	}

	if isScript || verb == "HELLO" || verb == "PING" {
		if !c.arrive(f) {
			return false
		}
	}

	switch {
	case c.gone.Load():
		return false
	case f.Kind == cutRequest:
		c.kill()
		return false
	case f.Kind == lostRequest:
		c.deaden() // the client would take the next reply for the lost one
	}

	if c.dead.Load() {
		return true // without an answer, forever
	}

	var reply any
	switch {
	case f.Kind == errorReply:
		reply = errorLine(f.Line)
	case isScript && c.l.is(trouble):
		reply = errorLine(c.l.line)
	case isScript:
		reply = c.s.run(verb, args)
		if !c.replies(f) {
			return !c.gone.Load()
		}
	default:
		reply = c.other(verb, args)
	}

	return c.send(reply, f.Kind == cutReply)
}

// arrive waits until the request has reached the server, or returns false if it never will.
func (c *session) arrive(f fault) bool {
	d := c.l.delay() + c.s.lags()
	if f.Kind == lateRequest {
		d += f.Lasts
	}

	// The request arrives even if the client has given it up.
	time.Sleep(d)
	for !c.gone.Load() {
		left := max(c.l.silent(), c.s.left(stopped))
		if left <= 0 {
			return true
		}

		if c.l.silent() > time.Minute { // crashed
			return false
		}

		time.Sleep(left)
	}

	return false
}

// replies waits until the reply can reach the client, or returns false if it never will.
func (c *session) replies(f fault) bool {
	d := c.l.delay()
	if f.Kind == lateReply {
		d += f.Lasts
	}

	time.Sleep(d)
	if f.Kind == lostReply || c.l.is(repliesLost) {
		c.deaden()
		return false
	}

	for left := c.l.silent(); left > 0 && left < time.Minute && !c.gone.Load(); left = c.l.silent() {
		time.Sleep(left)
	}

	return !c.gone.Load() && !c.dead.Load()
}

// send writes a reply. If cut is set, it writes only half of the reply and closes the connection.
func (c *session) send(reply any, cut bool) bool {
	c.writing.Lock()
	defer c.writing.Unlock()

	if _, sent := reply.(sentAlready); sent {
		return true
	}

	b := appendReply(nil, c.proto, reply)
	if cut {
		_, _ = c.end.Write(b[:len(b)/2])
		c.gone.Store(true)
		_ = c.end.Close()
		return false
	}

	_, err := c.end.Write(b)
	return err == nil
}

// A sentAlready is the reply of a command that sends its reply itself.
type sentAlready struct{}

// other answers a command that runs no script.
func (c *session) other(verb string, args []string) any {
	switch verb {
	case "HELLO":
		if len(args) > 1 && args[1] == "3" {
			c.writing.Lock()
			c.proto = 3
			c.writing.Unlock()
		}

		return []any{"server", "redis", "version", "7.4.0", "proto", int64(c.proto)}
	case "CLIENT":
		if len(args) > 1 && strings.EqualFold(args[1], "SETINFO") {
			return status("OK")
		}

		return errorLine("ERR unknown subcommand")
	case "PING":
		if c.proto == 2 && c.isSubscribed() {
			return []any{"pong", ""}
		}

		return status("PONG")
	case "UNSUBSCRIBE":
		return push{"unsubscribe", args[len(args)-1], int64(0)} // the client closes the connection next
	case "SUBSCRIBE":
		for _, channel := range args[1:] {
			c.listening.Go(func() { c.listen(channel) })
		}

		return sentAlready{}
	}

	return errorLine("ERR unknown command '" + verb + "'")
}

// listen serves one subscription.
func (c *session) listen(channel string) {
	ready := func() {
		c.subscribed.Add(1)
		c.send(push{"subscribe", channel, int64(c.subscribed.Load())}, false)
	}
	_ = c.s.memory.Listen(c.ctx, channel, ready, func(payload string) { c.deliver(channel, payload) })
}

// deliver sends a message to the client, unless a fault loses it.
func (c *session) deliver(channel, payload string) {
	d := c.l.delay()
	if late := c.l.left(messagesLate); late > 0 {
		d += late
	}

	if sleep(c.ctx, d) != nil {
		return
	}

	for left := max(c.l.silent(), c.s.left(stopped)); left > 0; left = max(c.l.silent(), c.s.left(stopped)) {
		if sleep(c.ctx, left) != nil {
			return
		}
	}

	if c.dead.Load() || c.l.is(messagesLost) {
		return
	}

	c.send(push{"message", channel, payload}, false)
	if c.l.is(messageTwice) {
		c.send(push{"message", channel, payload}, false)
	}
}

// An errorLine is the text of an error reply.
type errorLine string

func (e errorLine) Error() string { return string(e) }

func replyError(err error) errorLine {
	if e, ok := errors.AsType[*lockkeeper.ReplyError](err); ok {
		return errorLine(e.Line())
	}

	return errorLine("ERR " + err.Error())
}

func shaOf(script string) string {
	sum := sha1.Sum([]byte(script))
	return hex.EncodeToString(sum[:])
}

// splitScript returns the script or hash, the keys and the other arguments of EVAL or EVALSHA.
func splitScript(args []string) (script string, keys, rest []string, ok bool) {
	if len(args) < 3 {
		return "", nil, nil, false
	}

	n, err := strconv.Atoi(args[2])
	if err != nil || n < 0 || len(args) < 3+n {
		return "", nil, nil, false
	}

	return args[1], args[3 : 3+n], args[3+n:], true
}

// kindOfScript returns which script a request runs; see scriptOf.
func kindOfScript(args []string) string {
	_, keys, rest, ok := splitScript(args)
	if !ok {
		return ""
	}

	first := batchKindOf(keys, rest).split(keys, rest)[0]
	return scriptOf(first.keys, first.args)
}

// scriptOf recognizes a script by the form of its keys and arguments (see the headers in internal/lock/lockproto/lua). It
// returns "" for a script that changes no hold.
func scriptOf(keys, args []string) string {
	switch {
	case len(keys) == 0 || !strings.HasPrefix(keys[0], prefix):
	case strings.HasSuffix(keys[len(keys)-1], dataSuffix):
		return "exec"
	case len(args) == 2 && !strings.HasPrefix(args[0], "lk1:"): // trim.lua
	case len(args) > 0 && len(args) == 2*len(renewedLocks(keys)):
		return "renew"
	case len(args) == 6 && strings.HasPrefix(args[4], "lk1:"), len(args) == 7 && args[6] == "restore":
		return transferOf(tokenOf(args[4]), tokenOf(args[0]))
	case len(keys) >= 4 && len(args) >= 4 && len(args) <= 7 && !strings.HasPrefix(args[2], "lk1:"): // a release has its successor there
		return "acquire"
	case len(keys) >= 4 && (len(args) == 2 || len(args) == 7 || len(args) == 8):
		return "release"
	}

	return ""
}

// asRenewal returns the arguments of renew for the steps of renew_shared_by_key.lua that can complete a renewal, and any others
// as they are.
func asRenewal(args []string) []string {
	if len(args) >= 3 && (args[0] == "find" || args[0] == "lock") {
		return args[1:3]
	}

	return args
}

// transferOf tells the uses of transfer.lua apart.
func transferOf(from, to string) string {
	switch {
	case isTicket(from):
		return "adopt"
	case isTicket(to):
		return "pass"
	}

	return ""
}

// renewedLocks returns the locks among the keys of a renewal, or nil for the keys of another script.
func renewedLocks(keys []string) []string {
	if len(keys) > 1 && strings.HasSuffix(keys[1], ":lk-fence") {
		return nil
	}

	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !isLock(key) })
}
