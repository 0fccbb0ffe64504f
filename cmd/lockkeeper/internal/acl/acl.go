package acl

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Requirements lists the Redis commands, keys and channels that a Lockkeeper feature needs.
type Requirements struct {
	Commands []string // in lower case, with a subcommand as pubsub|numsub
	Keys     []string // patterns
	Channels []string // patterns
}

// Locks returns the requirements of a lock client with the given key prefix, which may be empty.
func Locks(prefix string) Requirements {
	keys := []string{script.EscapeGlob(prefix) + "*"}
	if prefix != "" && !strings.Contains(prefix, "{") { // with a hash tag, auxiliary keys start with the prefix too
		keys = append(keys, "{"+keys[0]) // such as {lockkeeper:orders}:lk-line
	}

	return Requirements{
		Commands: strings.Fields("eval evalsha time get set del exists pttl pexpire zadd zrem zrange zcard zrank " +
			"hset hget hdel publish subscribe pubsub|numsub info scan"),
		Keys:     keys,
		Channels: []string{script.EscapeGlob(prefix) + "wake:*"},
	}
}

// Worker returns a flush worker's requirements in addition to Locks. keys holds the patterns of its data keys.
func Worker(keys ...string) Requirements {
	return Requirements{
		Commands: strings.Fields("dbsize type zscore hmget hgetall hexists hlen hscan scard spop srem sismember smembers " +
			"lrange llen xrange xrevrange xlen"),
		Keys: keys,
	}
}

// TakeOnCluster returns the requirements of take mappings on a cluster, in addition to Worker. They query every hash
// slot, which is slow if go-redis has to retry a denied COMMAND each time.
func TakeOnCluster(prefix string) Requirements {
	required := Requirements{Commands: []string{"command"}}
	if strings.ContainsAny(prefix, "{}") { // otherwise the keys of Locks cover these
		required.Keys = []string{"*:lk-parcels", "*:lk-witness"}
	}

	return required
}

// ChangedOnCluster returns the requirements of the changed setting on a cluster, in addition to Worker.
func ChangedOnCluster(prefix string) (required Requirements) {
	if strings.ContainsAny(prefix, "{}") { // otherwise the keys of Locks cover these
		required.Keys = []string{"*:lk-listed"}
	}

	return required
}

// Follow returns the requirements of change capture, by keyspace notifications or client tracking, in addition to
// Worker. writes lists the write commands for the mapped data types.
func Follow(prefix string, onCluster bool, writes []string) Requirements {
	required := Requirements{Commands: union([]string{"psubscribe", "client|id", "client|tracking"}, writes), Channels: []string{"*"}}
	if onCluster && strings.ContainsAny(prefix, "{}") { // otherwise the keys of Locks cover these
		required.Keys = []string{"*:lk-probe"}
	}

	return required
}

// Schedule returns a scheduler's requirements in addition to Locks.
func Schedule() Requirements {
	return Requirements{Commands: strings.Fields("hgetall hexists hincrby lpush ltrim lrange")}
}

// And returns the union of both sets of requirements.
func (r Requirements) And(other Requirements) Requirements {
	return Requirements{
		Commands: union(r.Commands, other.Commands),
		Keys:     union(r.Keys, other.Keys),
		Channels: union(r.Channels, other.Channels),
	}
}

func union(a, b []string) []string {
	seen := make(map[string]bool)
	return slices.DeleteFunc(slices.Concat(a, b), func(one string) bool {
		isRepeated := seen[one]
		seen[one] = true
		return isRepeated
	})
}

// Rule returns an ACL SETUSER command, quoted for the redis-cli prompt, that creates a user with only these permissions
// and those needed to connect. Leave Channels empty for Redis 6.0, which has no channel permissions.
func (r Requirements) Rule(user string) string {
	words := append([]string{"on", ">PASSWORD", "resetkeys"}, withSign("~", r.Keys)...)
	if len(r.Channels) > 0 {
		words = slices.Concat(words, []string{"resetchannels"}, withSign("&", r.Channels))
	}

	return Grant(user, slices.Concat(words, []string{"-@all"}, withSign("+", r.Commands), []string{"+hello", "+ping"}))
}

// Permissions returns the requirements as ACL SETUSER rules.
func (r Requirements) Permissions() []string {
	return slices.Concat(withSign("~", r.Keys), withSign("&", r.Channels), withSign("+", r.Commands))
}

// withSign turns commands, or patterns of keys or channels, into ACL rules.
func withSign(sign string, patterns []string) (words []string) {
	if slices.Contains(patterns, "*") { // Redis rejects further patterns after *
		return []string{sign + "*"}
	}

	for _, pattern := range patterns {
		words = append(words, sign+pattern)
	}

	return words
}

// Grant returns the command that grants a user the missing permissions.
func Grant(user string, missing []string) string {
	words := []string{"ACL SETUSER", quoted(user)}
	for _, permission := range missing {
		words = append(words, quoted(permission))
	}

	return strings.Join(words, " ")
}

// quoted quotes an argument for redis-cli, which supports byte escapes (\x0a) but not Unicode escapes (\u202e).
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

// How locks degrade without an optional permission. All other permissions are mandatory.
const (
	NoNotifications   = "waiters poll for the lock instead of being notified"
	NoDeadWaiterCheck = "a dead waiter is handed the lock once, which blocks it for a few seconds"
	NoMigration       = "a lease can be lost while its hash slot is migrating"
	NoList            = "locks can't be listed"
)

// Without describes the effect of lacking an optional permission. It returns "" for a mandatory one.
func Without(permission string) string {
	switch {
	case permission == "+publish", permission == "+subscribe", strings.HasPrefix(permission, "&"):
		return NoNotifications
	case permission == "+pubsub|numsub", permission == "+info":
		return NoDeadWaiterCheck
	case permission == "+asking":
		return NoMigration
	case permission == "+scan":
		return NoList
	}

	return ""
}
