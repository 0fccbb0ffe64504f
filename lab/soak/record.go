package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
)

// The scripts that the recorder knows, by their purpose.
const (
	toAcquire = "acquire"
	toRelease = "release"
	toRenew   = "renew"
	toRaise   = "raise"
)

// Outcomes of a request.
const (
	yes     = "yes"
	no      = "no"
	nothing = "nothing" // the request certainly did nothing
	dark    = "dark"    // no answer: the request may have run, or may still run
	paused  = "paused"  // free, but not granted yet; the request may have a place in the line
)

// A recorder is a Conn that writes down each request before it is sent, and each answer before
// the client gets it. It knows the scripts by their keys and arguments, which the headers in
// internal/lock/lockproto/lua list.
//
// Now and then it is a fault itself: it runs a renewal or a release once more, some time later,
// like a client that repeats a request although only the answer was lost.
type recorder struct {
	lockkeeper.Conn
	journal *journal
	last    atomic.Int64 // request
	repeats sync.WaitGroup
}

// kindRepeat is the fault that runs a request again.
const kindRepeat = "request run again, late"

// repeatWithin is the longest delay before the request runs again.
const repeatWithin = 1500 * time.Millisecond

// repeatEvery says, by script, that one of so many requests is repeated.
var repeatEvery = map[string]int64{toRenew: 32, toRelease: 2048}

// OneServer implements lockkeeper.OneServer.
func (r *recorder) OneServer() bool { return r.Conn.(lockkeeper.OneServer).OneServer() }

// EvalSha implements lockkeeper.Conn.
func (r *recorder) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return r.record(ctx, keys, args, func(ctx context.Context, keys, args []string) (any, error) {
		return r.Conn.EvalSha(ctx, sha, keys, args)
	})
}

// Eval implements lockkeeper.Conn.
func (r *recorder) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return r.record(ctx, keys, args, func(ctx context.Context, keys, args []string) (any, error) {
		return r.Conn.Eval(ctx, src, keys, args)
	})
}

// Listen implements lockkeeper.Conn.
func (r *recorder) Listen(ctx context.Context, channel string, ready func(), message func(payload string)) error {
	return r.Conn.Listen(ctx, channel, ready, func(payload string) {
		r.hear(payload)
		message(payload)
	})
}

// A run sends a script to the server.
type run func(ctx context.Context, keys, args []string) (any, error)

func (r *recorder) record(ctx context.Context, keys, args []string, run run) (any, error) {
	sent := describe(keys, args)
	first := r.write(sent)
	reply, err := run(ctx, keys, args)
	r.writeAnswers(sent, isOfAll(keys), first, reply, err)
	if len(sent) > 0 && sent[0].Next == "" && repeatEvery[sent[0].Text] > 0 && first%repeatEvery[sent[0].Text] == 0 {
		keys, args := slices.Clone(keys), slices.Clone(args)
		r.repeats.Go(func() { r.repeat(keys, args, run) })
	}

	return reply, err
}

// write writes down requests, and returns the number of the first one.
func (r *recorder) write(sent []event) (first int64) {
	first = r.last.Add(int64(len(sent))) - int64(len(sent)) + 1
	for i, e := range sent {
		e.Request = first + int64(i)
		r.journal.write(e)
	}

	return first
}

func (r *recorder) writeAnswers(sent []event, ofAll bool, first int64, reply any, err error) {
	at := monotonic()
	for i, e := range sent {
		answer := event{At: at, What: answered, Request: first + int64(i), Name: e.Name}
		answer.Text = outcome(err)
		if err == nil && ofAll {
			answer.readOfAll(e.Text, i, reply)
		} else if own, known := replyOf(i, len(sent), reply); err == nil && known {
			answer.read(e.Text, own)
		}

		r.journal.write(answer)
	}
}

// repeat runs a request once more. Its answer reaches no caller.
func (r *recorder) repeat(keys, args []string, run run) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()

	pause(ctx, time.Duration(rand.Int64N(int64(repeatWithin))))
	sent := describe(keys, args)
	for i := range sent {
		sent[i].Kind = kindRepeat
	}

	from := monotonic()
	first := r.write(sent)
	reply, err := run(ctx, keys, args)
	r.writeAnswers(sent, isOfAll(keys), first, reply, err)
	if err == nil {
		r.journal.write(event{What: fault, At: from, Until: monotonic(), Kind: kindRepeat, Text: sent[0].Text})
	}
}

// close waits for repeated requests that are still running. The client must send no more
// requests.
func (r *recorder) close() {
	r.repeats.Wait()
	r.CloseIdleConnections()
}

// CloseIdleConnections is called by lockkeeper.Client.Close.
func (r *recorder) CloseIdleConnections() {
	if conn, ok := r.Conn.(interface{ CloseIdleConnections() }); ok {
		conn.CloseIdleConnections()
	}
}

// describe returns one event for each lock in a request.
func describe(keys, args []string) (sent []event) {
	keys = slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return strings.HasSuffix(key, serverSuffix) })
	if strings.HasSuffix(keys[len(keys)-1], logSuffix) { // Exec has events of its own
		return nil
	}

	if isOfAll(keys) {
		return describeAll(keys, args)
	}

	keys = slices.DeleteFunc(keys, isOfGroup) // the scripts of sharers are like the others but for these
	e := event{What: asked, Name: lockOf(keys[0])}
	if len(args) > 0 {
		e.Owner = ownerOf(args[0])
	}

	switch grown := len(keys) > 1 && strings.HasSuffix(keys[1], fenceSuffix); {
	case grown && len(keys) > 4: // several locks; their owners come last
		text, n := toRelease, len(keys)/4
		if len(args) > n {
			text = toAcquire
		}

		for i := range n {
			sent = append(sent, event{What: asked, Text: text, Name: lockOf(keys[4*i]), Owner: ownerOf(args[len(args)-n+i])})
		}

		return sent
	case len(args) > 0 && !strings.HasPrefix(args[0], "lk1:") && !grown: // server.lua, or trim.lua, which leaves the holder its whole TTL
		return nil
	case !grown && len(args) == 2*len(keys):
		for i, key := range keys {
			sent = append(sent, event{What: asked, Text: toRenew, Name: lockOf(key), Owner: ownerOf(args[2*i])})
		}

		return sent
	case grown && strings.HasPrefix(e.Owner, ticketMark) && len(args) >= 6 && strings.HasPrefix(args[4], "lk1:"): // Pass, or a failed Adopt that restores its ticket
		e.Text, e.Owner = toRelease, ownerOf(args[4])
	case grown && len(keys) == 2 && len(args) == 2:
		e.Text = toRaise
	case grown && len(args) >= 4 && len(args) <= 7 && !strings.HasPrefix(args[2], "lk1:"): // a release has its successor there
		e.Text = toAcquire
	case grown && (len(args) == 2 || len(args) >= 7):
		e.Text = toRelease
		if len(args) > 2 {
			e.Next = ownerOf(args[2])
		}
	default:
		return nil
	}

	return []event{e}
}

// ticketMark begins the owner that has a lock between Pass and Adopt.
const ticketMark = "ticket."

// isOfGroup reports whether a key is one of those that a lock with several holders adds.
func isOfGroup(key string) bool { return strings.Count(key, ":lk-") == 2 }

func lockOf(key string) string { return strings.TrimPrefix(key, lockkeeper.DefaultPrefix) }

// ownerOf returns the owner in an argument of a script, or in a lock's value.
func ownerOf(s string) string {
	owner, _, _ := strings.Cut(strings.TrimPrefix(s, "lk1:"), ":")
	return owner
}

// outcome returns the outcome that an error stands for. The codes are those with which the server
// refuses a request before it runs any part of it.
func outcome(err error) string {
	var reply *lockkeeper.ReplyError
	switch {
	case !errors.As(err, &reply):
		return dark
	case reply.Code == "NOPERM" && !strings.Contains(reply.Message, "evalsha") && !strings.Contains(reply.Message, "'eval'"):
		return dark // in the middle of a script
	}

	switch reply.Code {
	case "NOSCRIPT", "LOADING", "BUSY", "READONLY", "MASTERDOWN", "MISCONF", "OOM", "NOPERM", "NOAUTH", "WRONGPASS":
		return nothing
	}

	return dark
}

// replyOf returns the part of a reply about one of n locks, and false if there is none.
func replyOf(i, n int, reply any) (own any, known bool) {
	if list, ok := reply.([]any); ok && n > 1 {
		return list[i], list[i] != nil
	}

	return reply, true
}

// read takes in the reply for one lock.
func (e *event) read(script string, reply any) {
	e.Text = no
	list, _ := reply.([]any)
	switch script {
	case toRenew:
		if lockproto.IsRenewed(reply) {
			e.Text = yes
		}
	case toRaise:
		if e.Fence = digits(reply); e.Fence > 0 {
			e.Text = yes
		}
	case toAcquire:
		e.readGrant(reply, list)
	case toRelease:
		if reply == int64(1) || len(list) > 2 {
			e.Text = yes
		}

		if len(list) > 2 && list[0] != "slot" {
			grant := event{}
			grant.readGrant(reply, list)
			e.Fence, e.Holder, e.Value = grant.Fence, grant.Holder, grant.Value
			e.Kind = grant.Text
		}
	}
}

// readGrant takes in a reply of acquire, or of the part of release that waits again.
func (e *event) readGrant(reply any, list []any) {
	e.Text = yes
	if len(list) == 0 {
		text, _ := reply.(string)
		fence, _, _ := strings.Cut(text, ":")      // a slot may follow
		if e.Fence = digits(fence); e.Fence == 0 { // the ticket is gone
			e.Text = nothing
		}

		return
	}

	word, _ := list[0].(string)
	switch {
	case word == "late":
		e.Text = nothing
	case word == "slot":
		e.Fence = digits(list[1])
	case word == paused:
		e.Text, e.Value = paused, int64(digits(list[3]))
	case word == "held" || word == "full":
		e.Text = no
		value, _ := list[1].(string)
		e.Holder, e.Fence = ownerOf(value), fenceOf(value)
		e.Value = int64(digits(list[3]))
	default:
		e.Fence = digits(list[0])
	}
}

// fenceOf returns the fence in a lock's value, or 0.
func fenceOf(value string) uint64 {
	part := strings.SplitN(value, ":", 4)
	if part[0] != "lk1" || len(part) < 4 {
		return 0
	}

	return digits(part[2])
}

// digits returns a number of a reply, or 0.
func digits(reply any) uint64 {
	text, _ := reply.(string)
	n, _ := strconv.ParseUint(text, 10, 64) // not a number: 0
	return n
}

// hear writes down that the lock was handed to an owner. See internal/lock/lockproto/message.go for the format.
func (r *recorder) hear(payload string) {
	part := strings.SplitN(payload, ":", 7) // g lk1 OWNER FENCE SINCE OTHERS KEY
	if len(part) == 7 && part[0] == "g" {
		r.journal.write(event{
			What: heard, Name: lockOf(part[6]), Owner: part[2], Fence: digits(part[3]), Value: int64(digits(part[4])),
		})
	}
}
