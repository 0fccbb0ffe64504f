package memredis

import (
	"maps"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// ID is the run_id and the master_replid that INFO reports.
const ID = "1"

// A Server holds keys. It is not safe for concurrent use.
type Server struct {
	// Publish delivers a message, and Subscribers counts the listeners of a channel. By default there are none.
	Publish     func(channel, payload string)
	Subscribers func(channel string) int

	// Info returns the reply to INFO, for any section. By default it is that of a server without replicas.
	Info func() string

	// ScanPages is how many requests HSCAN, SSCAN and ZSCAN need for a key. By default they need one.
	ScanPages int

	clock  func() time.Time
	now    time.Time // time stands still during a request
	values map[string]*Value
}

// New returns an empty server that reads the time from clock.
func New(clock func() time.Time) *Server {
	return &Server{
		Publish: func(string, string) {}, Subscribers: func(string) int { return 0 },
		Info: defaultInfo, clock: clock, values: make(map[string]*Value),
	}
}

// Clone returns a server with the same settings and a copy of all keys, like a replica or a backup.
func (s *Server) Clone() *Server {
	clone := *s
	clone.values = make(map[string]*Value, len(s.values))
	for key, original := range s.values {
		v := *original
		v.Fields, v.Members, v.Scores, v.Entries = maps.Clone(v.Fields), slices.Clone(v.Members), maps.Clone(v.Scores), slices.Clone(v.Entries)
		v.groups = maps.Clone(v.groups)
		clone.values[key] = &v
	}

	return &clone
}

// A Kind is the type of a key, as TYPE names it.
type Kind string

// The kinds of keys.
const (
	None      Kind = "none"
	String    Kind = "string"
	Hash      Kind = "hash"
	Set       Kind = "set"
	List      Kind = "list"
	SortedSet Kind = "zset"
	Stream    Kind = "stream"
)

// A Value is what a key holds. It uses only the fields of its kind.
type Value struct {
	Kind    Kind
	Expires time.Time          // zero without a TTL
	Text    string             // of a string
	Fields  map[string]string  // of a hash
	Members []string           // of a list, set or sorted set, in their order
	Scores  map[string]float64 // of a sorted set
	Entries []Entry            // of a stream
	lastID  EntryID
	groups  map[string]group
}

// Len returns the number of fields, members or entries.
func (v Value) Len() int { return len(v.Fields) + len(v.Members) + len(v.Entries) }

// Peek returns the value of a key, which has the kind None if the key is missing. Its maps and slices
// are the server's own, and are valid until the next request.
func (s *Server) Peek(key string) Value {
	s.now = s.clock()
	if v := s.find(key); v != nil {
		return *v
	}

	return Value{Kind: None}
}

// SetString writes a string key. A ttl of 0 is none.
func (s *Server) SetString(key, text string, ttl time.Duration) {
	s.values[key] = &Value{Kind: String, Text: text}
	if ttl > 0 {
		s.values[key].Expires = s.clock().Add(ttl)
	}
}

// Delete deletes a key.
func (s *Server) Delete(key string) { delete(s.values, key) }

// DeleteAll deletes all keys.
func (s *Server) DeleteAll() { clear(s.values) }

// Keys returns all keys, sorted.
func (s *Server) Keys() []string {
	s.now = s.clock()
	return s.liveKeys()
}

func (s *Server) liveKeys() []string {
	for key := range s.values {
		s.find(key)
	}

	return slices.Sorted(maps.Keys(s.values))
}

// Match reports whether a key matches a glob pattern.
func Match(pattern, key string) (bool, error) {
	// Redis lets * match a slash, path.Match does not.
	return path.Match(strings.ReplaceAll(pattern, "/", "\x00"), strings.ReplaceAll(key, "/", "\x00"))
}

// Do runs a command. Its reply and its error are those of a lockkeeper.Conn.
func (s *Server) Do(command ...string) (any, error) {
	return s.Run(Compile("return redis.pcall(unpack(ARGV))"), nil, command)
}

// A status is a reply such as OK, and a refusal is an error reply. Other replies of commands are nil,
// bool, int, int64, string, []string and []any.
type (
	status  string
	refusal string
)

const (
	statusOK   status  = "OK"
	wrongType  refusal = "WRONGTYPE Operation against a key holding the wrong kind of value"
	badSyntax  refusal = "ERR syntax error, or an option that the Redis in memory does not know"
	badCount   refusal = "ERR wrong number of arguments"
	badInteger refusal = "ERR value is not an integer or out of range"
	badFloat   refusal = "ERR value is not a valid float"
)

func (r refusal) toError() error { return lockkeeper.NewReplyError(string(r)) }

// require ends the running command with a refusal unless a condition holds.
func require(holds bool, otherwise refusal) {
	if !holds {
		panic(otherwise)
	}
}

// execute runs a command, and returns its reply.
func (s *Server) execute(name string, args []string) (reply any) {
	c, known := commands[strings.ToUpper(name)]
	if !known {
		return refusal("ERR unknown command '" + name + "': the Redis in memory does not have it, so this test needs a real server")
	}

	defer func() {
		switch p := recover().(type) {
		case nil:
		case refusal:
			reply = p
		default:
			panic(p)
		}
	}()

	require(len(args) >= c.minArgs && len(args) <= c.maxArgs, badCount)
	return c.run(s, args)
}

// find returns the value of a key, or nil. It deletes a key that has expired.
func (s *Server) find(key string) *Value {
	v := s.values[key]
	if v != nil && !v.Expires.IsZero() && !s.now.Before(v.Expires) {
		delete(s.values, key)
		return nil
	}

	return v
}

// on makes a command from a function on the value of one key. The function gets an empty value for a
// missing key, and the arguments after the key. A collection exists only while it has elements.
func on(kind Kind, run func(v *Value, args []string) any) func(*Server, []string) any {
	return func(s *Server, args []string) any {
		v := s.open(args[0], kind)
		size := v.Len()
		reply := run(v, args[1:])
		switch {
		case size == 0 && v.Len() > 0:
			s.values[args[0]] = v
		case size > 0 && v.Len() == 0 && kind != Stream:
			delete(s.values, args[0])
		}

		return reply
	}
}

// open returns the value of a key, which must be of this kind, or an empty one that is not stored.
func (s *Server) open(key string, kind Kind) *Value {
	v := s.find(key)
	if v == nil {
		return &Value{Kind: kind}
	}

	require(v.Kind == kind, wrongType)
	return v
}

func parseInt(text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	require(err == nil && strconv.FormatInt(n, 10) == text, badInteger)
	return n
}

// parseCount reads a number of elements, and limits it to those that exist.
func parseCount(text string, length int) int {
	n := parseInt(text)
	require(n >= 0, badInteger)
	return int(min(n, int64(length)))
}

// parseRange turns the first and last index of a range into the bounds of a slice.
func parseRange(args []string, length int) (from, to int) {
	first, last, n := parseInt(args[0]), parseInt(args[1]), int64(length)
	if first < 0 {
		first = max(first+n, 0)
	}

	if last < 0 {
		last += n
	}

	if last = min(last, n-1); first > last {
		return 0, 0
	}

	return int(first), int(last + 1)
}

func parseFloat(text string) float64 {
	f, err := strconv.ParseFloat(text, 64)
	require(err == nil && !math.IsNaN(f), badFloat)
	return f
}

// formatFloat writes a score, or a number that a script passes to a command.
func formatFloat(f float64) string {
	if math.IsInf(f, 0) {
		return strings.ToLower(strings.TrimPrefix(strconv.FormatFloat(f, 'g', -1, 64), "+"))
	}

	return strconv.FormatFloat(f, 'g', 17, 64)
}
