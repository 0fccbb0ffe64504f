package rights

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Requirements lists the commands, keys and channels of Redis that a part of Lockkeeper uses.
type Requirements struct {
	Commands []string // in lower case, with a subcommand as pubsub|numsub
	Keys     []string // patterns
	Channels []string // patterns
}

// Locks returns the use of a lock client. prefix begins its keys, and can be "".
func Locks(prefix string) Requirements {
	keys := []string{script.EscapeGlob(prefix) + "*"}
	if prefix != "" && !strings.Contains(prefix, "{") { // a prefix with braces begins the other keys too
		keys = append(keys, "{"+keys[0]) // such as {lockkeeper:orders}:lk-line
	}

	return Requirements{
		Commands: strings.Fields("eval evalsha time get set del exists pttl pexpire zadd zrem zrange zcard zrank " +
			"hset hget hdel publish subscribe pubsub|numsub info scan"),
		Keys:     keys,
		Channels: []string{script.EscapeGlob(prefix) + "wake:*"},
	}
}

// Worker returns what a flush worker uses in addition to Locks. keys are the patterns of its data keys.
func Worker(keys ...string) Requirements {
	return Requirements{
		Commands: strings.Fields("dbsize type zscore hmget hgetall hexists hlen hscan scard spop srem sismember smembers " +
			"lrange llen xrange xrevrange xlen"),
		Keys: keys,
	}
}

// TakeOnCluster returns what mappings with take use on a cluster, in addition to Worker. They ask every slot, which
// is slow if go-redis has to ask for COMMAND again each time.
func TakeOnCluster(prefix string) Requirements {
	use := Requirements{Commands: []string{"command"}}
	if strings.ContainsAny(prefix, "{}") { // otherwise the keys of Locks cover these
		use.Keys = []string{"*:lk-parcels", "*:lk-witness"}
	}

	return use
}

// ChangedOnCluster returns what mappings with changed use on a cluster, in addition to Worker.
func ChangedOnCluster(prefix string) (use Requirements) {
	if strings.ContainsAny(prefix, "{}") { // otherwise the keys of Locks cover these
		use.Keys = []string{"*:lk-listed"}
	}

	return use
}

// Follow returns what mappings with follow use in addition to Worker, for notifications and for tracking. writes are
// the commands that write the types of their keys.
func Follow(prefix string, onCluster bool, writes []string) Requirements {
	use := Requirements{Commands: union([]string{"psubscribe", "client|id", "client|tracking"}, writes), Channels: []string{"*"}}
	if onCluster && strings.ContainsAny(prefix, "{}") { // otherwise the keys of Locks cover these
		use.Keys = []string{"*:lk-probe"}
	}

	return use
}

// Schedule returns what a scheduler uses in addition to Locks.
func Schedule() Requirements {
	return Requirements{Commands: strings.Fields("hgetall hexists hincrby lpush ltrim lrange")}
}

// And returns a use with everything from both.
func (u Requirements) And(other Requirements) Requirements {
	return Requirements{
		Commands: union(u.Commands, other.Commands),
		Keys:     union(u.Keys, other.Keys),
		Channels: union(u.Channels, other.Channels),
	}
}

func union(a, b []string) []string {
	var all []string
	seen := make(map[string]bool)
	for _, list := range [][]string{a, b} {
		for _, one := range list {
			if !seen[one] {
				seen[one] = true
				all = append(all, one)
			}
		}
	}

	return all
}

// Rule returns the command that makes a user with only these rights, and those to connect. It is for the prompt
// of redis-cli. A use without channels is for Redis 6.0, which knows no rights to them.
func (u Requirements) Rule(user string) string {
	words := append([]string{"on", ">PASSWORD", "resetkeys"}, patternRights("~", u.Keys)...)
	if len(u.Channels) > 0 {
		words = slices.Concat(words, []string{"resetchannels"}, patternRights("&", u.Channels))
	}

	return Grant(user, slices.Concat(words, []string{"-@all"}, u.commandRights(), []string{"+hello", "+ping"}))
}

// Rights returns the rights of the use, as words of ACL SETUSER.
func (u Requirements) Rights() []string {
	return slices.Concat(patternRights("~", u.Keys), patternRights("&", u.Channels), u.commandRights())
}

func (u Requirements) commandRights() (words []string) {
	for _, command := range u.Commands {
		words = append(words, "+"+command)
	}

	return words
}

func patternRights(sign string, patterns []string) (words []string) {
	if slices.Contains(patterns, "*") { // the server refuses a pattern after this one
		return []string{sign + "*"}
	}

	for _, pattern := range patterns {
		words = append(words, sign+pattern)
	}

	return words
}

// Grant returns the command that gives a user the missing rights.
func Grant(user string, missing []string) string {
	words := []string{"ACL SETUSER", quoted(user)}
	for _, right := range missing {
		words = append(words, quoted(right))
	}

	return strings.Join(words, " ")
}

// quoted returns a word for redis-cli, which knows escapes of bytes (\x0a), but not of characters (\u202e).
func quoted(word string) string {
	var b strings.Builder
	for i, r := range word {
		_, size := utf8.DecodeRuneInString(word[i:])
		switch {
		case r == '"' || r == '\\':
			b.WriteString(`\` + string(r))
		case !strconv.IsPrint(r) || r == utf8.RuneError && size == 1:
			for _, c := range []byte(word[i : i+size]) {
				fmt.Fprintf(&b, `\x%02x`, c)
			}
		default:
			b.WriteRune(r)
		}
	}

	if b.String() == word && !strings.ContainsAny(word, " '") {
		return word
	}

	return `"` + b.String() + `"`
}

// How locks work without some of the rights. Without the other rights, they do not work.
const (
	NobodyWoken = "waiters poll for the lock instead of being notified"
	DeadServed  = "a dead waiter is handed the lock once, which blocks it for a few seconds"
	NoMigration = "a lease can be lost while its hash slot is migrating"
	NoList      = "locks can't be listed"
)

// Without returns the effect of a missing right if locks still work, or "".
func Without(right string) string {
	switch {
	case right == "+publish", right == "+subscribe", strings.HasPrefix(right, "&"):
		return NobodyWoken
	case right == "+pubsub|numsub", right == "+info":
		return DeadServed
	case right == "+asking":
		return NoMigration
	case right == "+scan":
		return NoList
	}

	return ""
}
