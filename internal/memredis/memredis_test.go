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
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func startRedis(t *testing.T) *redistest.Conn {
	conn := redistest.NewConn(redistest.Start(t).Addr())
	t.Cleanup(conn.Close)
	return conn
}

// describe writes a reply with its types, or the code of an error.
func describe(reply any, err error) string {
	var refused *lockkeeper.ReplyError
	if errors.As(err, &refused) {
		return refused.Code
	}
	return fmt.Sprintf("%#v %v", reply, err)
}

// forms are the commands of the comparison, by the kind of key that they are for. A word with | is
// a choice, and so is one that choices has.
var forms = []string{
	`GET|GETDEL|INCR|DECR key; GETRANGE key 0|1|-2 0|5|-1; SET key text NX|XX|GET|KEEPTTL|nonsense; SET|SETNX|GETSET|APPEND key text
	SET key text PX|EX ttl; SET key text PX 9000000 NX|GET; SETEX|PSETEX key ttl text; INCRBY|DECRBY key int; INCRBYFLOAT key 0.5|-2|x`,
	`HSET|HMSET|HSETNX key name text; HSET key name text name text; HGET|HEXISTS|HDEL key name; HMGET|HDEL key name name
	HLEN|HKEYS|HGETALL key; HSCAN key 0 COUNT 100; HSCAN key 0 MATCH a*|?; HINCRBY key name int; HINCRBYFLOAT key name 0.5|-2`,
	`SADD|SADD|SREM key name name; SISMEMBER key name; SCARD|SMEMBERS key; SPOP key 0|100; SSCAN key 0 MATCH a*|*`,
	`ZADD key score name score name; ZADD key NX|XX|GT|LT score name; ZINCRBY key score name; ZSCORE|ZRANK|ZREM key name
	ZSCAN key 0 COUNT 100; ZCARD key; ZRANGE key int int; ZRANGE key 0 -1 WITHSCORES; ZREMRANGEBYRANK key int int; ZREMRANGEBYSCORE key -inf|0|(0 1|(1|+inf`,
	`LPUSH|RPUSH key name text name; LPOP|RPOP|LLEN key; LPOP|RPOP key 1|2; LRANGE|LTRIM key int int; LRANGE key 0 -1; LREM|LSET key int name`,
	`XADD key id name text; XADD key MAXLEN 0|2 id name text; XLEN key; XRANGE|XREVRANGE key bound bound
	XRANGE key bound + COUNT 1|2; XREVRANGE key + bound COUNT 1|2`,
	`XADD key id name text; XADD key id name text; XGROUP CREATE|SETID key g|h 0|1-1|$; XREADGROUP GROUP g|h c COUNT 1|2 STREAMS key >
	XINFO GROUPS key; XPENDING key g|h; XPENDING key g|h -|(1-1 +|2-5 1|9; XACK key g|h 1-0|1-1|2-5; XTRIM key MINID id; XTRIM key MAXLEN 0|1`,
	`EXISTS|DEL|UNLINK|RENAME|MGET key key; TYPE|PERSIST|PTTL|PTTL key; EXPIRE|PEXPIRE key ttl; DBSIZE|GET|NONSENSE
	SCAN 0 MATCH *|k?|*[12]|k\1|*/* COUNT 1000; PUBLISH name text; PUBSUB NUMSUB name; EXPIRE key ttl NX|XX; EXPIREAT key 1`,
}

var choices = map[string]string{
	"key": "k1|k1|k1|k/2", "name": "a|ab|b|c|", "text": "7|-1|07|1.5|some\x00\xfftext|", "int": "0|1|2|-1|-2|9|-9",
	"ttl": "9000000|18000000|0|-1", "score": "0|1|1|-2.5|1700000000000001|inf|-inf",
	"id": "1-0|1-1|2|2-5|9-1|10-0", "bound": "-|+|1|2|1-1|(1-1|(2-5|(2|10-0",
}

// callAndNormalize runs a command. It rounds a TTL, prepares a reply without an order for sorting, and leaves out what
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

func TestCommandsMatchRedis(t *testing.T) {
	redistest.SkipOnRedis6(t, "options that the in-memory server implements, such as EXPIRE NX")
	t.Parallel()
	conn, succeeded := startRedis(t), map[string]bool{"TIME": true, "INFO": true}
	seeds := 600
	if testing.Short() {
		seeds = 90
	}
	for seed := range seeds {
		rng, s := rand.New(rand.NewPCG(uint64(seed), 0)), New(time.Now)
		pick := func(list []string) string { return list[rng.IntN(len(list))] }
		if _, err := conn.Do(t.Context(), "FLUSHALL"); err != nil {
			t.Fatal(err)
		}
		var history [][]string
		for range 60 {
			usual := forms[seed%(len(forms)-1)]
			group := pick([]string{usual, usual, usual, usual, forms[len(forms)-1], pick(forms)})
			words := strings.Fields(pick(strings.Split(strings.ReplaceAll(group, "\n", ";"), ";")))
			for i, word := range words {
				words[i] = pick(strings.Split(cmp.Or(choices[word], word), "|"))
			}
			history = append(history, words)
			got, err := s.Run(Compile(callAndNormalize), nil, words)
			want, wantErr := conn.Eval(t.Context(), callAndNormalize, nil, words)
			if err == nil && wantErr == nil && slices.Contains(strings.Fields("SCAN SSCAN HSCAN HGETALL HKEYS SMEMBERS SPOP"), words[0]) {
				for _, reply := range []any{got, want} {
					slices.SortFunc(reply.([]any)[0].([]any), func(a, b any) int { return strings.Compare(a.(string), b.(string)) })
				}
			}
			if got, want := describe(got, err), describe(want, wantErr); got != want {
				t.Fatalf("seed %d: got %s, and from Redis %s, at the end of %q", seed, got, want, history)
			}
			succeeded[words[0]] = succeeded[words[0]] || err == nil
		}
	}
	for name := range commands {
		if !succeeded[name] {
			t.Errorf("%s was not compared", name)
		}
	}
}

func TestLuaMatchesRedis(t *testing.T) {
	t.Parallel()
	conn, s := startRedis(t), New(time.Now)
	for source := range strings.Lines(`return {1.9, -1.9, true, false, 'a', {}, {ok = 'FINE'}, nil, 2}
		return string.format('%.0f %.0f %d %d %% %s %s', '1700000000000001', 1700000000000001, '7', 7.9, '07', 7)
		return string.format('%d', 'x')
		return {tonumber('1e3'), tonumber('010'), tonumber(' 5 '), tonumber('0x10'), tonumber('11', 2), not tonumber('1_0'), not tonumber('')}
		return {tonumber('99999999999999999999') > 9e15, type(tonumber('nan')), math.max('2', 1), '1700000000000001' - 1}
		return select('#', string.match('a', 'b'))
		redis.call('RPUSH', 'list', 1700000000000001, 0.5, -3) return redis.call('LRANGE', 'list', 0, -1)
		local n = 1 local function add() n = n + 1 end pcall(redis.call, 'GET', 'list') add() return n
		local many = {} for i = 1, 7000 do many[i] = i end return redis.call('SADD', 'set', unpack(many))
		redis.call('INCRBYFLOAT', 'float', '0.1') return redis.call('INCRBYFLOAT', 'float', '0.2')
		redis.call('SET', 'int', '9223372036854775807') return redis.call('INCR', 'int')
		redis.call('SET', 'long', 'x', 'EX', '99999999999') return redis.call('GET', 'long')
		redis.pcall('ZADD', 'zset', 1, 'a', 'x', 'b') redis.pcall('HSET', 'hash', 'a', 1, 'b') return redis.call('EXISTS', 'zset', 'hash')
		return redis.call('GET', false)
		return redis.call()
		error('no')
		leak = 1
		return leak
		return (`) {
		if got, want := describe(s.Run(Compile(source), nil, nil)), describe(conn.Eval(t.Context(), source, nil, nil)); got != want {
			t.Errorf("%s: got %s, and from Redis %s", strings.TrimSpace(source), got, want)
		}
	}
}

func TestTimeComesFromTheClock(t *testing.T) {
	now := time.UnixMicro(5_000_042)
	s := New(func() time.Time { return now })
	for _, step := range []struct {
		after         time.Duration
		command, want string
	}{
		{0, "TIME", "[5 42]"}, {0, "XADD log * a 1", "5000-0"}, {-time.Second, "XADD log * a 1", "5000-1"},
		{0, "SET key 1 PX 10", "OK"}, {9 * time.Millisecond, "PTTL key", "1"}, {time.Millisecond, "SCAN 0", "[0 [log]]"},
		{0, "EXPIREAT log 5", "1"}, {0, "PTTL log", "990"}, {0, "SET key 1 PXAT 4500", "OK"}, {0, "PTTL key", "490"},
		{0, "PEXPIRE key 0", "1"}, {-time.Second, "EXISTS key", "0"},
	} {
		now = now.Add(step.after)
		if got, err := s.Do(strings.Fields(step.command)...); err != nil || fmt.Sprint(got) != step.want {
			t.Errorf("%s: got %v, %v; want %s", step.command, got, err, step.want)
		}
	}
}

// Scripts also pass the names of commands around in variables. So each quoted word in capitals counts
// as a command unless it is listed here, and so does the first argument of a call.
func TestCommandsOfAllScriptsAreKnown(t *testing.T) {
	otherWords := strings.Fields("COUNT CREATE GROUPS KEEPTTL LIMIT MATCH MAXLEN MINID NUMSUB PXAT SETID WITHSCORES WRONGTYPE")
	otherWords = append(otherWords, "CLUSTER", "SLOTS") // only a cluster gets this command
	otherWords = append(otherWords, "EVALSHA")          // a script asks for the right to it, and does not call it
	comment, word := regexp.MustCompile(`-- .*`), regexp.MustCompile(`'([A-Z]{3,})'|(?:call|ask)(?:\(|, )'(\w+)'`)
	root, calls := os.DirFS("../.."), 0
	err := fs.WalkDir(root, ".", func(path string, _ fs.DirEntry, _ error) error {
		if strings.HasPrefix(path, ".") || !strings.HasSuffix(path, ".lua") {
			return nil
		}
		text, err := fs.ReadFile(root, path)
		for _, match := range word.FindAllStringSubmatch(comment.ReplaceAllString(string(text), ""), -1) {
			calls++
			if name := strings.ToUpper(match[1] + match[2]); commands[name].run == nil && !slices.Contains(otherWords, name) {
				t.Errorf("%s calls %s, which the table in commands.go lacks", path, name)
			}
		}
		return err
	})
	if err != nil || calls < 200 {
		t.Errorf("found %d calls: %v", calls, err)
	}
}
