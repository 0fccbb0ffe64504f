package memredis

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func startRedis(t *testing.T) *redistest.Conn {
	conn := redistest.NewConn(redistest.Start(t).Addr())
	t.Cleanup(conn.Close)
	return conn
}

// describe formats a reply with its types, or returns the code of an error reply.
func describe(reply any, err error) string {
	if replyErr, ok := errors.AsType[*lockkeeper.ReplyError](err); ok {
		return replyErr.Code
	}
	return fmt.Sprintf("%#v %v", reply, err)
}

// commandTemplates lists the commands to compare, grouped by data type. The last group applies to any type. A word
// is replaced at random by one of its alternatives, which are separated by | or defined in placeholders.
var commandTemplates = [][]string{
	{ // strings
		"GET|GETDEL|INCR|DECR key", "GETRANGE key 0|1|-2 0|5|-1", "SET key text NX|XX|GET|KEEPTTL|nonsense",
		"SET|SETNX|GETSET|APPEND key text", "SET key text PX|EX ttl", "SET key text PX 9000000 NX|GET",
		"SETEX|PSETEX key ttl text", "INCRBY|DECRBY key int", "INCRBYFLOAT key 0.5|-2|x",
	},
	{ // HyperLogLogs, which have their own keys because GET would return other bytes
		"PFADD h1|h2 name name", "PFADD|PFCOUNT|TYPE|DEL h1|h2", "PFCOUNT h1 h1|h2|k1", "SET|SADD h2 name",
	},
	{ // hashes
		"HSET|HMSET|HSETNX key name text", "HSET key name text name text", "HGET|HEXISTS|HDEL key name",
		"HMGET|HDEL key name name", "HLEN|HKEYS|HGETALL key", "HSCAN key 0 COUNT 100", "HSCAN key 0 MATCH a*|?",
		"HINCRBY key name int", "HINCRBYFLOAT key name 0.5|-2",
	},
	{ // sets
		"SADD|SADD|SREM key name name", "SISMEMBER key name", "SCARD|SMEMBERS key", "SPOP key 0|100",
		"SSCAN key 0 MATCH a*|*",
	},
	{ // sorted sets
		"ZADD key score name score name", "ZADD key NX|XX|GT|LT score name", "ZINCRBY key score name",
		"ZSCORE|ZRANK|ZREM key name", "ZSCAN key 0 COUNT 100", "ZCARD key", "ZRANGE key int int",
		"ZRANGE key 0 -1 WITHSCORES", "ZREMRANGEBYRANK key int int", "ZREMRANGEBYSCORE key -inf|0|(0 1|(1|+inf",
	},
	{ // lists
		"LPUSH|RPUSH key name text name", "LPOP|RPOP|LLEN key", "LPOP|RPOP key 1|2", "LRANGE|LTRIM key int int",
		"LRANGE key 0 -1", "LREM|LSET key int name",
	},
	{ // streams
		"XADD key id name text", "XADD key MAXLEN 0|2 id name text", "XLEN key",
		"XRANGE|XREVRANGE key bound bound", "XRANGE key bound + COUNT 1|2", "XREVRANGE key + bound COUNT 1|2",
	},
	{ // consumer groups
		"XADD key id name text", "XADD key id name text", "XGROUP CREATE|SETID key g|h 0|1-1|$",
		"XREADGROUP GROUP g|h c COUNT 1|2 STREAMS key >", "XINFO GROUPS key", "XPENDING key g|h",
		"XPENDING key g|h -|(1-1 +|2-5 1|9", "XACK key g|h 1-0|1-1|2-5", "XTRIM key MINID id",
		"XTRIM key MAXLEN 0|1",
	},
	{ // any type
		"EXISTS|DEL|UNLINK|RENAME|MGET key key", "TYPE|PERSIST|PTTL|PTTL key", "EXPIRE|PEXPIRE key ttl",
		"DBSIZE|GET|NONSENSE", `SCAN 0 MATCH *|k?|*[12]|k\1|*/* COUNT 1000`, "PUBLISH name text",
		"PUBSUB NUMSUB name", "EXPIRE key ttl NX|XX", "EXPIREAT key 1",
	},
}

var placeholders = map[string]string{
	"key":   "k1|k1|k1|k/2",
	"name":  "a|ab|b|c|",
	"text":  "7|-1|07|1.5|some\x00\xfftext|",
	"int":   "0|1|2|-1|-2|9|-9",
	"ttl":   "9000000|18000000|0|-1",
	"score": "0|1|1|-2.5|1700000000000001|inf|-inf",
	"id":    "1-0|1-1|2|2-5|9-1|10-0",
	"bound": "-|+|1|2|1-1|(1-1|(2-5|(2|10-0",
}

// callAndNormalize runs a command. It rounds a TTL, prepares an unordered reply for sorting, and omits what
// only Redis knows about consumer groups.
const callAndNormalize = `
local name, reply = ARGV[1], redis.call(unpack(ARGV))
if name == 'PTTL' and reply > 0 then return math.ceil(reply / 9000000) end
if string.find(name, 'SCAN') then reply = reply[2] end
if name == 'HGETALL' or name == 'HSCAN' then
  for i = 2, #reply, 2 do reply[i] = reply[i - 1] .. '=' .. reply[i] end
end
if name == 'XINFO' then
  for i, group in ipairs(reply) do
    local fields = {}
    for n = 1, #group, 2 do fields[group[n]] = group[n + 1] end
    reply[i] = {fields.name, fields.pending, fields['last-delivered-id']}
  end
end
if name == 'XPENDING' and #ARGV == 3 then reply[4] = nil end
if name == 'XPENDING' and #ARGV > 3 then
  for i = 1, #reply do reply[i] = reply[i][1] end
end
return {reply, type(reply)}`

func pick[T any](rng *rand.Rand, options ...T) T { return options[rng.IntN(len(options))] }

// randomCommand expands a template. Each seed favors one data type, so that most commands succeed.
func randomCommand(rng *rand.Rand, seed int) []string {
	last := len(commandTemplates) - 1
	favored := commandTemplates[seed%last]
	group := pick(rng, favored, favored, favored, favored, commandTemplates[last], pick(rng, commandTemplates...))

	words := strings.Fields(pick(rng, group...))
	for i, word := range words {
		words[i] = pick(rng, strings.Split(cmp.Or(placeholders[word], word), "|")...)
	}
	return words
}

// sortReply sorts the elements of a reply from callAndNormalize.
func sortReply(reply any) {
	slices.SortFunc(reply.([]any)[0].([]any), func(a, b any) int { return strings.Compare(a.(string), b.(string)) })
}

func TestCommandsMatchRedis(t *testing.T) {
	redistest.SkipOnRedis6(t, "options that the in-memory server implements, such as EXPIRE NX")
	t.Parallel()
	const commandsPerSeed = 60
	seeds := 600
	if testing.Short() {
		seeds = 90
	}
	conn := startRedis(t)
	unordered := []string{"SCAN", "SSCAN", "HSCAN", "HGETALL", "HKEYS", "SMEMBERS", "SPOP"}
	succeeded := map[string]bool{"TIME": true, "INFO": true} // their replies can't be compared

	for seed := range seeds {
		rng := rand.New(rand.NewPCG(uint64(seed), 0))
		server := New(time.Now)
		if _, err := conn.Do(t.Context(), "FLUSHALL"); err != nil {
			t.Fatal(err)
		}

		var history [][]string
		for range commandsPerSeed {
			words := randomCommand(rng, seed)
			history = append(history, words)

			got, err := server.Run(Compile(callAndNormalize), nil, words)
			want, wantErr := conn.Eval(t.Context(), callAndNormalize, nil, words)

			if err == nil && wantErr == nil && slices.Contains(unordered, words[0]) {
				sortReply(got)
				sortReply(want)
			}
			if got, want := describe(got, err), describe(want, wantErr); got != want {
				t.Fatalf("seed %d: got %s, want %s as from Redis, after %q", seed, got, want, history)
			}
			succeeded[words[0]] = succeeded[words[0]] || err == nil
		}
	}

	for name := range commands {
		assert.True(t, succeeded[name], name+" must succeed in at least one comparison")
	}
}

func TestLuaMatchesRedis(t *testing.T) {
	t.Parallel()
	conn := startRedis(t)
	server := New(time.Now)

	// The scripts run in order, and share their keys.
	for _, tt := range []struct{ name, script string }{
		{name: "reply types", script: `return {1.9, -1.9, true, false, 'a', {}, {ok = 'FINE'}, nil, 2}`},
		{name: "format", script: `return string.format('%.0f %.0f %d %d %% %s %s',
			'1700000000000001', 1700000000000001, '7', 7.9, '07', 7)`},
		{name: "invalid format argument", script: `return string.format('%d', 'x')`},
		{name: "tonumber", script: `return {tonumber('1e3'), tonumber('010'), tonumber(' 5 '), tonumber('0x10'),
			tonumber('11', 2), not tonumber('1_0'), not tonumber('')}`},
		{name: "large numbers and coercion", script: `return {tonumber('99999999999999999999')
			> 9e15, type(tonumber('nan')), math.max('2', 1), '1700000000000001' - 1}`},
		{name: "no match", script: `return select('#', string.match('a', 'b'))`},
		{name: "numeric arguments", script: `redis.call('RPUSH', 'list', 1700000000000001, 0.5, -3)
			return redis.call('LRANGE', 'list', 0, -1)`},
		{name: "upvalue after pcall", script: `local n = 1 local function add() n = n + 1 end
			pcall(redis.call, 'GET', 'list') add() return n`},
		{name: "many arguments", script: `local many = {} for i = 1, 7000 do many[i] = i end
			return redis.call('SADD', 'set', unpack(many))`},
		{name: "float precision", script: `redis.call('INCRBYFLOAT', 'float', '0.1')
			return redis.call('INCRBYFLOAT', 'float', '0.2')`},
		{name: "integer overflow", script: `redis.call('SET', 'int', '9223372036854775807')
			return redis.call('INCR', 'int')`},
		{name: "long TTL", script: `redis.call('SET', 'long', 'x', 'EX', '99999999999')
			return redis.call('GET', 'long')`},
		{name: "failed commands write nothing", script: `redis.pcall('ZADD', 'zset', 1, 'a', 'x', 'b')
			redis.pcall('HSET', 'hash', 'a', 1, 'b') return redis.call('EXISTS', 'zset', 'hash')`},
		{name: "sha1hex", script: `return {redis.sha1hex('a'), redis.sha1hex(''), redis.sha1hex('\0\255'), redis.sha1hex(7)}`},
		{name: "boolean argument", script: `return redis.call('GET', false)`},
		{name: "no command", script: `return redis.call()`},
		{name: "error", script: `error('no')`},
		{name: "global write", script: `leak = 1`},
		{name: "global read", script: `return leak`},
		{name: "syntax error", script: `return (`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := describe(server.Run(Compile(tt.script), nil, nil))
			want := describe(conn.Eval(t.Context(), tt.script, nil, nil))

			assert.Equal(t, got, want)
		})
	}
}

func TestTimeComesFromTheClock(t *testing.T) {
	now := time.UnixMicro(5_000_042)
	server := New(func() time.Time { return now })

	for _, step := range []struct {
		after         time.Duration
		command, want string
	}{
		{command: "TIME", want: "[5 42]"},
		{command: "XADD log * a 1", want: "5000-0"},
		{after: -time.Second, command: "XADD log * a 1", want: "5000-1"},
		{command: "SET key 1 PX 10", want: "OK"},
		{after: 9 * time.Millisecond, command: "PTTL key", want: "1"},
		{after: time.Millisecond, command: "SCAN 0", want: "[0 [log]]"},
		{command: "EXPIREAT log 5", want: "1"},
		{command: "PTTL log", want: "990"},
		{command: "SET key 1 PXAT 4500", want: "OK"},
		{command: "PTTL key", want: "490"},
		{command: "PEXPIRE key 0", want: "1"},
		{after: -time.Second, command: "EXISTS key", want: "0"},
	} {
		now = now.Add(step.after)

		got, err := server.Do(strings.Fields(step.command)...)

		assert.NoError(t, err, step.command)
		assert.Equal(t, fmt.Sprint(got), step.want, step.command)
	}
}

// Scripts also pass command names in variables, so every quoted uppercase word counts as a command unless it is
// ignored here. So does the first argument of every call.
func TestCommandsOfAllScriptsAreKnown(t *testing.T) {
	ignored := []string{
		"COUNT", "CREATE", "GROUPS", "KEEPTTL", "LIMIT", "MATCH", "MAXLEN", "MINID", "NUMSUB", "PXAT", "SETID",
		"NOVALUES", "WITHSCORES", "WRONGTYPE", "INVALIDOBJ",
		"CLUSTER", "SLOTS", // sent only to a cluster
		"EVALSHA", "CLIENT", "TRACKING", "SUBSCRIBE", // a script checks the permission, but doesn't call them
	}
	word := regexp.MustCompile(`'([A-Z]{3,})'|(?:call|ask)(?:\(|, )'(\w+)'`)

	calls := 0
	for path, code := range readAllScripts(t) {
		for _, match := range word.FindAllStringSubmatch(code, -1) {
			calls++
			name := strings.ToUpper(match[1] + match[2])
			if commands[name].run == nil && !slices.Contains(ignored, name) {
				t.Errorf("%s calls %s, which is missing from the table in commands.go", path, name)
			}
		}
	}

	assert.GreaterOrEqual(t, calls, 200, "the pattern must find the calls")
}

func TestFunctionsOfAllScriptsAreKnown(t *testing.T) {
	// Redis 6 lacks these too, so the scripts work without them.
	optional := []string{"redis.acl_check_cmd", "redis.REDIS_VERSION_NUM", "redis.VALKEY_VERSION_NUM"}
	field := regexp.MustCompile(`\bredis\.\w+`)
	usedBy := make(map[string]string)
	for path, code := range readAllScripts(t) {
		for _, name := range field.FindAllString(code, -1) {
			usedBy[name] = path
		}
	}
	assert.NotEqual(t, usedBy["redis.call"], "", "the pattern must find the calls")

	server := New(time.Now)
	for name, path := range usedBy {
		kind, err := server.Run(Compile("return type("+name+")"), nil, nil)
		assert.NoError(t, err, name)
		if kind == "nil" && !slices.Contains(optional, name) {
			t.Errorf("%s uses %s, which is missing from newInterpreter", path, name)
		}
	}
}

// readAllScripts returns the repository's Lua files by path, without their comments.
func readAllScripts(t *testing.T) map[string]string {
	t.Helper()
	comment := regexp.MustCompile(`-- .*`)
	root := os.DirFS("../..")

	scripts := make(map[string]string)
	err := fs.WalkDir(root, ".", func(path string, _ fs.DirEntry, _ error) error {
		if strings.HasPrefix(path, ".") || !strings.HasSuffix(path, ".lua") {
			return nil
		}
		text, err := fs.ReadFile(root, path)
		scripts[path] = comment.ReplaceAllString(string(text), "")
		return err
	})
	assert.NoError(t, err)
	return scripts
}
