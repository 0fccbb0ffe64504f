package lockkeeper

import (
	"context"
	"iter"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/replication"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Conn has the calls that Lockkeeper makes to a Redis client. The adapters goredisconn, rueidisconn and
// redigoconn implement it; lockkeepertest has one in memory and the suite that every implementation has
// to pass. It must be safe for concurrent use.
//
// A Conn sends at most one request for each call, and never retries. A call ends at the
// deadline of ctx at the latest. It may notice a cancellation late, since no Redis client can stop a
// sent request without giving up its connection.
//
// Replies are nil, int64, string or []any of these, in RESP2 and RESP3 alike. A
// nil reply is (nil, nil). An error that the server sent is a *ReplyError; any
// other error means that the outcome is unknown, except that a *net.OpError of a dial means that nothing was sent.
//
// The keys of a call may be in several hash slots. A Conn to a Redis Cluster returns the server's
// CROSSSLOT error, and from then on Lockkeeper sends one request for each slot.
type Conn interface {
	// EvalSha runs a script by its SHA-1. If the server does not know it, the error is a *ReplyError
	// with the code NOSCRIPT.
	EvalSha(ctx context.Context, sha string, keys, args []string) (any, error)

	// Eval runs a script by its source. The server remembers the script.
	Eval(ctx context.Context, src string, keys, args []string) (any, error)

	// Listen subscribes to a channel, calls ready once the server has confirmed
	// it, and then message for each payload, in order, until ctx ends (it returns
	// promptly, with ctx's error) or the connection breaks. It calls neither
	// function after it returned.
	Listen(ctx context.Context, channel string, ready func(), message func(payload string)) error
}

// Scanner is an optional interface of a Conn. Client.List needs it. Scan yields every key that matches
// a glob pattern, on every primary of the deployment, without blocking the server. A key may come
// twice. A key that exists during the whole scan is not missed.
type Scanner interface {
	Scan(ctx context.Context, match string) iter.Seq2[string, error]
}

// Commander is an optional interface of a Conn. Package flush needs it. Command runs one command on one
// key, which costs the server less than a script. Its reply may have the form of RESP3, such as pairs
// of a member and its score.
type Commander interface {
	Command(ctx context.Context, name, key string, args ...string) (any, error)
}

// Pipeliner is an optional interface of a Conn. With it, package flush reads many keys of a cluster in one round trip
// to each primary.
type Pipeliner interface {
	// Pipeline sends commands to the primaries that have their keys, to all primaries at once. It returns a reply for
	// each command, as Commander does, or a *ReplyError in its place. The Redis client may send a command twice.
	Pipeline(ctx context.Context, commands []Command) ([]any, error)
}

// A Command has the words of a command with one key.
type Command struct {
	Head []string // the command's name, and any other words before the key
	Key  string
	Tail []string // the words after the key
}

// Watcher is an optional interface of a Conn. Package flush needs it to hear of changes, see flush.Mapping.Follow.
type Watcher interface {
	// Watch opens a connection of its own, calls ready once the server has confirmed the subscription, and calls
	// message for each message, in order. It returns when ctx ends or the connection breaks, and never connects a
	// second time. It calls neither function after it has returned. It does not have to notice a silent server.
	Watch(ctx context.Context, w Watch, ready func(), message func(channel, payload string)) error
}

// A Watch says what a Watcher subscribes to. It has either Patterns or Prefixes.
type Watch struct {
	// Key selects the server: the primary that has this key.
	Key string

	// Patterns are the arguments of PSUBSCRIBE.
	Patterns []string

	// Prefixes are those of CLIENT TRACKING in broadcast mode. Each changed key is the payload of a message, and an
	// emptied database ends the watch with an error. The connection also subscribes to __redis__:invalidate, so that
	// the server limits its output buffer.
	Prefixes []string
}

// OneServer is an optional interface of a Conn that can tell whether it sends all keys to one address. If it
// does, and Lockkeeper has found no proxy that shards there, requests can travel together while at least
// eight calls use the client. The context of such a request has the values of one of its callers.
type OneServer interface {
	OneServer() bool
}

// TimeoutAdviser is an optional interface of a Conn that can tell whether its client's timeouts are too
// long. If a server falls silent, such a client finds the next one only after leases of this TTL have
// ended. TimeoutAdvice names the setting to change, or returns "". New logs it.
type TimeoutAdviser interface {
	TimeoutAdvice(ttl time.Duration) string
}

// ReplicaWaiter is an optional interface of a Conn. WithReplicas needs it.
type ReplicaWaiter interface {
	// EvalWait runs a script by its source, and then WAIT on the same connection to the server that has
	// the first key. It returns the script's reply, and how many replicas have the script's writes. It
	// returns as soon as there are enough replicas, or after the timeout.
	EvalWait(ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration) (reply any, have int, err error)
}

// A ReplyError is an error that the Redis server itself answered.
type ReplyError struct {
	Code    string // such as NOSCRIPT, READONLY or ERR
	Message string // the whole line, with the code
}

// NewReplyError finds the code in the server's error line; adapters call it. It is the first word, except that
// Redis 6.2 puts other words before the error of a command in a script, and some services put ERR before a code.
func NewReplyError(line string) *ReplyError {
	return &ReplyError{Code: script.Code(line), Message: line}
}

// Error returns the server's message, followed by the remedy if one is known.
func (e *ReplyError) Error() string {
	message := script.OfCommand(e.Message)
	if advice := e.Advice(); advice != "" {
		return message + " (" + advice + ")"
	}
	return message
}

// Line returns the server's message, unchanged.
func (e *ReplyError) Line() string { return e.Message }

// advice has the remedies for errors of the server, by code.
var advice = map[string]string{
	"LOADING":     "the server is reading its data; it will answer when that is done",
	"BUSY":        "a script blocks the server; find it with SLOWLOG, end it with SCRIPT KILL",
	"READONLY":    "this is a replica: connect to the primary, or let Sentinel or Cluster find it",
	"REDIRECT":    "this is a replica: connect to the primary",
	"MASTERDOWN":  "this is a replica that has lost its primary: connect to the primary",
	"NOREPLICAS":  "min-replicas-to-write is not met: bring replicas back",
	"MISCONF":     "the server can't save to its disk and stops writes: see its log",
	"OOM":         "maxmemory is reached: raise it or free memory; keep locks on a server with noeviction",
	"CLUSTERDOWN": "a part of the cluster is down: see CLUSTER INFO",
	"TRYAGAIN":    "the slot is being moved; it will answer when that is done",
	"MOVED":       "this is one node of a cluster: use a cluster client",
	"ASK":         "this is one node of a cluster: use a cluster client",
	"NOAUTH":      "the server wants a password: set it in the client's options or the URL",
	"WRONGPASS":   "user name or password is wrong, or the user is off",
	"NOPERM":      "the ACL user lacks a right: docs/operations/redis.md#rights lists the commands, keys and channels",
	"DENIED":      "protected mode: set a password, or bind the server to an address on purpose",
	"CROSSSLOT":   "keys of one name in two cluster slots: this is a bug in Lockkeeper",
	"WRONGTYPE":   "another program uses a key of this name: choose another name or prefix",
	"NOSCRIPT":    "scripts are flushed faster than they are loaded",
}

// Advice returns the remedy for the error, or "" if none is known.
func (e *ReplyError) Advice() string {
	switch {
	case e.Message == replication.Replaced:
		return ""
	case e.Code != "ERR": // the code alone decides
	case script.Denied(e.Message):
		return advice["NOPERM"]
	case script.NeedsLogin(e.Message):
		return advice["NOAUTH"]
	case script.LacksCommand(e.Message) && strings.Contains(strings.ToLower(e.Message), "evalsha"):
		return "a Sentinel runs no scripts: use a client for Sentinel, such as redis.NewFailoverClient; other servers must allow EVALSHA"
	}
	return advice[e.Code]
}

// Transient reports whether the same request may succeed later without any change by an
// operator: the server is loading, busy, full, or not the primary now.
func (e *ReplyError) Transient() bool {
	return script.Classify(e.Code, e.Message) == script.Transient
}

// isInProcess reports whether the server of a Conn runs inside this process.
func isInProcess(conn Conn) bool {
	in, ok := conn.(interface{ InProcess() bool })
	return ok && in.InProcess()
}
