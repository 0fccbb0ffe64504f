package script

import (
	"regexp"
	"strings"
)

// Each kind of error that a server answers is recognised by one function of this file or of error_class.go.
// Servers and services differ in
// their words, so no other code looks at them. The functions get the error's line, which is "" for any other error.

// IsCrossSlot reports whether the keys of a request are in several hash slots.
func IsCrossSlot(line string) bool { return Code(line) == "CROSSSLOT" }

// IsMoved reports whether the server is a node of a cluster, and another node has the key.
func IsMoved(line string) bool { return Code(line) == "MOVED" }

// IsSlotMoving reports whether a cluster has refused a request, without running it, because its slot is being moved
// and one node does not have all of its keys. A request with a single key still works.
func IsSlotMoving(err error) bool {
	code := Code(ErrorText(err))
	return code == "TRYAGAIN" || code == "ASK"
}

// IsReadOnly reports whether the server has refused a write because it is a replica.
func IsReadOnly(line string) bool { return Code(line) == "READONLY" }

// IsNoPrimary is IsReadOnly, and also true for a server that can't serve as the primary yet.
func IsNoPrimary(line string) bool {
	code := Code(line)
	return IsReadOnly(line) || code == "MASTERDOWN" || code == "LOADING"
}

// IsWaitOnReplica reports whether the server has refused WAIT because it is a replica. It may have been the primary when
// it ran the preceding script.
func IsWaitOnReplica(line string) bool {
	return strings.Contains(line, "WAIT cannot be used with replica")
}

// IsScriptUnknown reports whether the server has no script with the hash of EVALSHA.
func IsScriptUnknown(line string) bool { return Code(line) == "NOSCRIPT" }

// Denied reports whether the words of a server say that the user lacks a right. Of a command
// in a script it does not say NOPERM: Redis up to 7.0 has the first of these texts, from 7.2
// on, as Valkey, the second.
func Denied(text string) bool {
	return strings.Contains(text, "NOPERM") ||
		strings.Contains(text, "user executing the script") || strings.Contains(text, "ACL failure in script")
}

// DeniesKey reports whether the user may run the command, but not on one of the keys that the request names.
func DeniesKey(line string) bool {
	return Code(line) == "NOPERM" && strings.Contains(line, "permissions to access") && strings.Contains(line, " key")
}

// unknownCommand matches the words of Redis, also those for a script and for a subcommand, and those with which services
// refuse a command to all users.
var unknownCommand = regexp.MustCompile(`(?i)\bunknown (\w+ )?(sub)?command\b|\bunsupported command\b|\bcommand (\S+ )?is not (allowed|available|supported)\b`)

// LacksCommand reports whether the server does not offer a command, whatever the user's rights are.
func LacksCommand(line string) bool { return unknownCommand.MatchString(line) }
