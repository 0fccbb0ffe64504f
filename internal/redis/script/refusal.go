package script

import (
	"regexp"
	"strings"
)

// Error messages vary between servers and managed services, so the code that matches them belongs in this file or in
// error_class.go. The functions take the text of an error reply, which is "" for other errors.

// IsCrossSlot reports whether the keys of a request are in several hash slots.
func IsCrossSlot(line string) bool { return Code(line) == "CROSSSLOT" }

// IsMoved reports whether another cluster node owns the key.
func IsMoved(line string) bool { return Code(line) == "MOVED" }

// IsSlotMoving reports whether a cluster rejected a request without running it, because its slot is migrating and no
// single node has all of its keys. Single-key requests still work.
func IsSlotMoving(err error) bool {
	code := Code(ErrorText(err))
	return code == "TRYAGAIN" || code == "ASK"
}

// IsFromReplica reports whether the server has refused a request, without effect, because it is a replica.
func IsFromReplica(line string) bool { return ClassifyWriteRefusal(line) == IsReplica }

// IsNoPrimary reports whether the server is a replica, or can't serve as the primary yet.
func IsNoPrimary(line string) bool {
	return IsFromReplica(line) || IsWaitOnReplica(line) || Code(line) == "LOADING"
}

// IsWaitOnReplica reports whether the server has refused WAIT because it is a replica. It may have been the primary when
// it ran the preceding script.
func IsWaitOnReplica(line string) bool {
	return strings.Contains(line, "WAIT cannot be used with replica")
}

// IsScriptUnknown reports whether EVALSHA failed because the script isn't cached.
func IsScriptUnknown(line string) bool { return Code(line) == "NOSCRIPT" }

// Denied reports whether text is an ACL permission error. Commands in scripts don't fail with NOPERM: Redis 7.0 and
// earlier use the first of the other two messages, and Redis 7.2 and later and Valkey use the second.
func Denied(text string) bool {
	return strings.Contains(text, "NOPERM") ||
		strings.Contains(text, "user executing the script") || strings.Contains(text, "ACL failure in script")
}

// DeniesKey reports whether the user may run the command, but not on one of the keys that the request names.
func DeniesKey(line string) bool {
	return Code(line) == "NOPERM" && strings.Contains(line, "permissions to access") && strings.Contains(line, " key")
}

// unknownCommand matches Redis's errors for an unknown command or subcommand, including in scripts, and the errors of
// managed services for commands that are disabled for all users.
var unknownCommand = regexp.MustCompile(`(?i)\bunknown (\w+ )?(sub)?command\b|\bunsupported command\b|\bcommand (\S+ )?is not (allowed|available|supported)\b`)

// LacksCommand reports whether a command is unavailable regardless of the user's permissions.
func LacksCommand(line string) bool { return unknownCommand.MatchString(line) }
