package lockkeeper

import (
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/replication"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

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
	case e.Code != "ERR":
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

// noEffect reports whether err proves that the script wrote nothing.
func noEffect(err error) bool {
	return err != nil && classifyError(err).NoEffect
}
