package script

import (
	"regexp"
	"strings"
)

// A Class indicates whether a request is worth retrying after an error reply.
type Class uint8

const (
	// Refused errors persist until an operator intervenes, and should be reported.
	Refused Class = iota
	// Transient errors are temporary, and should be retried.
	Transient
)

// classes lists the error codes that are transient, or that are returned before the script runs and so leave nothing to
// undo.
var classes = map[string]struct {
	class    Class
	noEffect bool
}{
	"LOADING":     {Transient, true}, // loading its data set at startup
	"BUSY":        {Transient, true}, // blocked by a long-running script
	"READONLY":    {Transient, true}, // a replica, or a primary that was demoted
	"MASTERDOWN":  {Transient, true}, // a replica that is disconnected from its primary
	"NOREPLICAS":  {Transient, true}, // min-replicas-to-write is not met
	"MISCONF":     {Transient, true}, // writes are disabled because snapshots fail
	"OOM":         {Transient, true}, // maxmemory is reached
	"CLUSTERDOWN": {Transient, true},
	"TRYAGAIN":    {Transient, true}, // the slot is being migrated
	"MOVED":       {Transient, true},
	"ASK":         {Transient, true},
	"REDIRECT":    {Transient, true},  // Valkey 8's READONLY for clients that support redirects
	"NOSCRIPT":    {Transient, true},  // flushed between two calls
	"UNBLOCKED":   {Transient, false}, // a demotion or CLIENT UNBLOCK interrupted the WAIT after the script
	"NOAUTH":      {Refused, true},
	"WRONGPASS":   {Refused, true},
	"DENIED":      {Refused, true}, // protected mode
	"CROSSSLOT":   {Refused, true},
}

// inScript matches the prefix that Redis 6.2 and earlier add to the error of a command called from a script.
var inScript = regexp.MustCompile(`^(?:ERR Error running script \(call to \w+\): )?(?:@user_script: ?\d+: )+-?`)

// TrimScriptPrefix removes the server's description of the script from an error reply.
func TrimScriptPrefix(line string) string { return line[len(inScript.FindString(line)):] }

// Code returns an error reply's code, skipping the ERR that some managed services prepend.
func Code(line string) string {
	own := TrimScriptPrefix(line)
	code, rest, _ := strings.Cut(own, " ")
	second, _, _ := strings.Cut(rest, " ")
	if _, isCode := classes[second]; isCode && code == "ERR" {
		return second
	}

	if len(own) < len(line) && (len(code) < 2 || code != strings.ToUpper(code)) {
		return "ERR" // the message has no code
	}

	return code
}

// Classify returns the class of an error reply, given its code and full text.
func Classify(code, line string) Class {
	if c, known := classes[code]; known {
		return c.class
	}

	if HasTooManyClients(line) || IsWaitOnReplica(line) {
		return Transient
	}

	return Refused
}

// NoEffect reports whether an error reply proves that the script did not write
// anything. NOPERM does not: it may come from the script's second command.
func NoEffect(code, line string) bool {
	return classes[code].noEffect || HasTooManyClients(line) || NeedsLogin(line)
}

// NeedsLogin reports whether the server requires authentication. If the request has more than ten arguments, the reply
// lacks the NOAUTH code.
func NeedsLogin(line string) bool {
	return Code(line) == "NOAUTH" || strings.Contains(line, "unauthenticated")
}

// RefusesAll reports whether an error reply means that the server is currently rejecting all lock requests.
func RefusesAll(line string) bool {
	switch Code(line) {
	case "LOADING", "BUSY", "MASTERDOWN", "READONLY", "REDIRECT":
		return true
	}

	return HasTooManyClients(line)
}

// HasTooManyClients reports whether the server has reached maxclients. This error has no code of its own.
func HasTooManyClients(line string) bool {
	return strings.Contains(line, "max number of clients") // a cluster node continues with "+ cluster connections"
}

// A WriteRefusal is the reason why a server rejects all writes while still serving reads.
type WriteRefusal int

// Reasons for rejecting writes. NoWriteRefusal covers all other replies.
const (
	NoWriteRefusal WriteRefusal = iota
	CantSave
	OutOfMemory
	TooFewReplicas
	IsReplica
)

// ClassifyWriteRefusal returns the WriteRefusal for a write's error reply.
func ClassifyWriteRefusal(line string) WriteRefusal {
	switch Code(line) {
	case "MISCONF":
		return CantSave
	case "OOM":
		return OutOfMemory
	case "NOREPLICAS":
		return TooFewReplicas
	case "READONLY", "REDIRECT", "MASTERDOWN":
		return IsReplica
	}

	return NoWriteRefusal
}
