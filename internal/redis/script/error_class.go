package script

import (
	"regexp"
	"strings"
)

// A Class says whether a request may succeed after an error reply of the server.
type Class uint8

const (
	// Refused: it will not work until an operator changes something; report it.
	Refused Class = iota
	// Transient: the server can't do it now; ask again.
	Transient
)

// classes has the codes that are more than refusals, and those that the server sends before a script
// has run, so that there is nothing to undo.
var classes = map[string]struct {
	class    Class
	noEffect bool
}{
	"LOADING":     {Transient, true}, // reading its data set after a start
	"BUSY":        {Transient, true}, // another script runs for too long
	"READONLY":    {Transient, true}, // a replica, or a primary that was demoted
	"MASTERDOWN":  {Transient, true}, // a replica without its primary
	"NOREPLICAS":  {Transient, true}, // min-replicas-to-write is not met
	"MISCONF":     {Transient, true}, // snapshots fail, writes are stopped
	"OOM":         {Transient, true}, // maxmemory is reached
	"CLUSTERDOWN": {Transient, true},
	"TRYAGAIN":    {Transient, true}, // the slot is being migrated
	"MOVED":       {Transient, true},
	"ASK":         {Transient, true},
	"REDIRECT":    {Transient, true},  // as READONLY, of Valkey 8 for a client that can follow
	"NOSCRIPT":    {Transient, true},  // flushed between two calls
	"UNBLOCKED":   {Transient, false}, // a demotion or CLIENT UNBLOCK interrupted the WAIT after the script
	"NOAUTH":      {Refused, true},
	"WRONGPASS":   {Refused, true},
	"DENIED":      {Refused, true}, // protected mode
	"CROSSSLOT":   {Refused, true},
}

// inScript matches the text that Redis up to 6.2 puts before the error of a command in a script.
var inScript = regexp.MustCompile(`^(?:ERR Error running script \(call to \w+\): )?(?:@user_script: ?\d+: )+-?`)

// TrimScriptPrefix removes the server's words about the script from an error line.
func TrimScriptPrefix(line string) string { return line[len(inScript.FindString(line)):] }

// Code returns the code of an error line. Some services put ERR before it.
func Code(line string) string {
	own := TrimScriptPrefix(line)
	code, rest, _ := strings.Cut(own, " ")
	second, _, _ := strings.Cut(rest, " ")
	if _, isCode := classes[second]; isCode && code == "ERR" {
		return second
	}

	if len(own) < len(line) && (len(code) < 2 || code != strings.ToUpper(code)) {
		return "ERR" // a sentence without a code
	}

	return code
}

// Classify returns the class of an error reply by its code and its whole line.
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

// NeedsLogin reports whether the server wants a password. For a request with more than ten words, that has no code.
func NeedsLogin(line string) bool {
	return Code(line) == "NOAUTH" || strings.Contains(line, "unauthenticated")
}

// RefusesAll reports whether an error reply says that the server would refuse every request for a lock now.
func RefusesAll(line string) bool {
	switch Code(line) {
	case "LOADING", "BUSY", "MASTERDOWN", "READONLY":
		return true
	}

	return HasTooManyClients(line)
}

// HasTooManyClients recognises the refusal of a new connection, which has no code.
func HasTooManyClients(line string) bool {
	return strings.Contains(line, "max number of clients reached")
}

// A WriteRefusal is why a server refuses all writes, although it answers reads.
type WriteRefusal int

// The causes. The first one stands for any other reply.
const (
	NoWriteRefusal WriteRefusal = iota
	CantSave
	OutOfMemory
	TooFewReplicas
	IsReplica
)

// ClassifyWriteRefusal returns the cause that the error line of a write shows.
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
