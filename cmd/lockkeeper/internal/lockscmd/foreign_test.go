package lockscmd

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

const (
	clientID = "51355f03-7a1c-4d0e-9b6a-0c2f4e8d1a77"
	secretID = "5ec2e7aa-0000-4000-8000-000000000000"
	secret   = "5ec2e7" // is in every value that must not be printed
)

// A foreignKey is a key that Lockkeeper didn't write. It gets a TTL unless its name contains "forever".
type foreignKey struct {
	command string // writes the key as the library does
	holder  string // the expected label, or "" if the format isn't recognized
}

const redisson = "Redisson client 51355f03"

var foreignKeys = []foreignKey{
	// github.com/redisson/redisson at 66863978b: RedissonLock.java, RedissonReadLock.java and RedissonWriteLock.java
	{"HSET order:7 " + clientID + ":57 2", redisson + ", thread 57"},
	{"HSET {order:8} " + clientID + ":58 1", redisson + ", thread 58"},
	{"HSET odd{forever " + clientID + ":59 1", redisson + ", thread 59"},
	{"HSET rw:one mode read " + clientID + ":1 1", redisson + ", thread 1 (reader)"},
	{"HSET rw:two mode read " + clientID + ":2 1 " + clientID + ":1 1", redisson + ", thread 1 (1 of 2 readers)"},
	{"HSET rw:write mode write " + clientID + ":3:write 1 " + clientID + ":3 1", redisson + ", thread 3"},
	// node-redisson 1.0.4 on npm: dist/locks/RedissonBaseLock.js
	{"HSET node " + clientID + ":" + secretID + " 1", redisson},
	// github.com/lukas-krecan/ShedLock at 2495b1406: InternalRedisLockProvider.java and Utils.java
	{"SET job-lock:default:report ADDED:2020-01-02T03:04:05.006Z@web-3:" + secretID, "ShedLock web-3"},
	// github.com/symfony/lock at 091a6ff: Store/RedisStore.php
	{"ZADD invoice 1796126400000 " + secret + " 1796126400000 __write__", "Symfony"},
	{"ZADD lock:readers 1796126400000 " + secret, ""},
	// github.com/redis/redis-py at 000555065: redis/lock.py
	{"SET lock:forever 5ec2e7aac31f11f09d8f0242ac120002", ""},

	// Data that looks like locks.
	{"HSET data:forever-cart " + secretID + ":" + secretID + " 1", ""},
	{"HSET data:views " + secretID + ":views 1", ""},
	{"HSET data:token " + secretID + ":7 " + secret, ""},
	{"HSET data:two " + secretID + ":7 1 " + secretID + ":8 1", ""},
	{"HSET data:file mode read path " + secret, ""},
	{"HSET data:mode mode read", ""},
	{"SET data:note ADDED:yesterday@" + secret, ""},
	{"SET data:date ADDED:2020-13-45T03:04:05.006Z@" + secret, ""},
	{"SET data:more ADDED:2020-01-02T03:04:05.006Z@web-3:" + secret, ""},
	{"SET data:long ADDED:2020-01-02T03:04:05.006Z@" + strings.Repeat(secret, 50), ""},
	{"SET data:mark __write__", ""},
	{"ZADD data:ranks 1 __read__ 2 __write__", ""},
	{"RPUSH data:list " + secret, ""},
	{"SADD data:set " + secret, ""},
	{"XADD data:stream * a " + secret, ""},
}

// A foreignFixture is a Redis server with foreignKeys, one Lockkeeper lock, and several SCAN pages of other keys.
type foreignFixture struct {
	t   *testing.T
	rdb redis.UniversalClient
	url string
}

func newForeignFixture(t *testing.T, rdb redis.UniversalClient, url string) *foreignFixture {
	t.Helper()
	ctx := clitest.Context(t)
	_, err := rdb.Pipelined(ctx, func(p redis.Pipeliner) error {
		for _, key := range foreignKeys {
			var words []any
			for word := range strings.FieldsSeq(key.command) {
				words = append(words, word)
			}
			p.Do(ctx, words...)
			if name := words[1].(string); !strings.Contains(name, "forever") {
				p.Expire(ctx, name, time.Hour)
			}
		}

		for i := range 250 {
			p.Set(ctx, fmt.Sprint("session:", i), secret, time.Hour)
		}
		p.Set(ctx, "lockkeeper:report", "lk1:c.1:5:5:web-2/77", time.Hour)
		p.Set(ctx, "{lockkeeper:report}:lk-fence", "5", time.Hour)
		p.Set(ctx, "lockkeeper:flush:{players}:clock", "5", time.Hour)
		return nil
	})
	require.NoError(t, err)

	return &foreignFixture{t: t, rdb: rdb, url: url}
}

func startForeignFixture(t *testing.T) (*foreignFixture, *redistest.Server) {
	t.Helper()
	server := redistest.Start(t)
	return newForeignFixture(t, clitest.Redis(t, server), server.URL()), server
}

// run runs the program, and checks that it prints no secret.
func (f *foreignFixture) run(line string) clitest.Result {
	f.t.Helper()
	r := clitest.Run(f.t, append(strings.Fields(line), "--redis", f.url)...)
	assert.NotContains(f.t, r.Stdout+r.Stderr, secret, line)
	return r
}

// assertListed checks the locks that ls --json prints, each given as "NAME LABEL".
func (f *foreignFixture) assertListed(args string, want ...string) {
	f.t.Helper()
	r := f.run("ls --json " + args)
	var locks []monitor.Lock
	require.Equal(f.t, r.Code, cli.ExitOK, r.Stderr)
	require.NoError(f.t, json.Unmarshal([]byte(r.Stdout), &locks), r.Stdout)

	var got []string
	for _, l := range locks {
		got = append(got, strings.TrimSpace(l.Name+" "+l.Holder.Label))
		library, _, _ := strings.Cut(l.Holder.Label, " ")
		assert.True(f.t, l.Holder.Foreign, l.Name)
		assert.Equal(f.t, l.Holder.Library, library, l.Name)
	}

	slices.Sort(want)
	assert.SliceEqual(f.t, got, want, args)
}

func TestForeignLocks(t *testing.T) {
	t.Parallel()
	t.Run("one server", func(t *testing.T) {
		t.Parallel()
		f, _ := startForeignFixture(t)
		testForeignLocks(f)
	})
	t.Run("cluster", func(t *testing.T) {
		testcost.Long(t, "the tests on a cluster")
		t.Parallel()
		nodes := redistest.StartCluster(t, 2, 0)
		rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{nodes[0].Addr()}})
		t.Cleanup(func() { _ = rdb.Close() })
		testForeignLocks(newForeignFixture(t, rdb, clitest.ClusterURL(nodes...)))
	})
}

func testForeignLocks(f *foreignFixture) {
	t := f.t
	var known, data []string
	for _, key := range foreignKeys {
		name, holder := strings.Fields(key.command)[1], key.holder
		switch {
		case holder != "":
			known = append(known, name+" "+holder)
		case strings.HasPrefix(name, "data:"):
			data = append(data, name)
		}
		if holder == "" {
			holder = "another program"
		}

		f.run("show --foreign "+name).Assert(t, cli.ExitOK, "holder   "+holder, "")
		f.run("show --foreign --json "+name).Assert(t, cli.ExitOK, `"foreign": true`, "")
		refusal := holder + " holds " + name + ", and lockkeeper never deletes its key"
		f.run("break --foreign --fence 5 "+name).Assert(t, cli.ExitFailed, "", refusal)
		f.run("show --foreign --check "+name).Assert(t, cli.ExitOK, "", "")
	}

	f.assertListed("--foreign", known...)
	f.assertListed("--foreign data:*", data...)
	f.assertListed("--foreign lock*", "lock:forever", "lock:readers")
	f.assertListed("--foreign lock:forever", "lock:forever")
	f.assertListed("--foreign {lock*")
	f.assertListed("--foreign *ion:*")
	f.assertListed("--foreign nothing")
	f.assertListed("--prefix job-lock:", "default:report ShedLock web-3")

	f.run("ls --foreign").Assert(t, cli.ExitOK, "Redisson client 51355f03, thread 57", "ls --foreign 'lock:*'")
	f.run("ls --foreign x*").Assert(t, cli.ExitOK, `no foreign lock was found that matches "x*"`, "")
	f.run("ls --prefix= order:*").Assert(t, cli.ExitOK, "no lock is held", "ls --foreign")

	f.run("show --prefix= order:7").Assert(t, cli.ExitOK, "holder   Redisson client 51355f03, thread 57", "")
	since := "since    2020-01-02T03:04:05Z by the holder's clock, for "
	f.run("show --foreign job-lock:default:report").Assert(t, cli.ExitOK, since, "")
	hint := "thread 57 holds the key order:7, which has no prefix: lockkeeper show order:7 --foreign"
	f.run("show order:7").Assert(t, cli.ExitOK, hint, "")
	f.run("show --foreign lockkeeper:report").Assert(t, cli.ExitOK, "holder   web-2/77", "")
	f.run("show --foreign --check nothing").Assert(t, cli.ExitFailed, "", "")

	for line, want := range map[string]string{
		"--prefix= order:7 --fence 5":           " HGETALL order:7; ",
		"--prefix= invoice --all":               " ZRANGE invoice 0 9 WITHSCORES; ",
		"--foreign lock:forever":                " GET lock:forever; ",
		"--foreign data:stream":                 " TYPE data:stream; ",
		"--prefix data: list":                   " LRANGE data:list 0 9; ",
		"order:7":                               "show order:7 --foreign",
		"--foreign nothing":                     "nothing is free",
		"--foreign lockkeeper:report --fence 5": "omit --foreign",
	} {
		f.run("break "+line).Assert(t, cli.ExitFailed, "", want)
	}

	f.assertListed("--foreign", known...)
	f.run("show report --check").Assert(t, cli.ExitOK, "", "")
}

func TestForeignLockShowsLockkeeperWaiters(t *testing.T) {
	t.Parallel()
	f, _ := startForeignFixture(t)
	locks, err := lockkeeper.New(goredisconn.New(f.rdb), lockkeeper.Config{Label: "web-3/9", Prefix: lockkeeper.NoPrefix})
	require.NoError(t, err)
	defer func() { _ = locks.Close(clitest.Context(t)) }()

	go func() { _, _ = locks.Mutex("order:7").Acquire(t.Context()) }() // until Close
	redistest.WaitFor(t, "a process is waiting", func() bool {
		return strings.Contains(f.run("ls --foreign --json order:7").Stdout, `"waiting":1`)
	})

	r := f.run("show --foreign order:7")
	r.Assert(t, cli.ExitOK, "1     web-3/9", "")
	r.Assert(t, cli.ExitOK, "holder   Redisson client", "")

	f.rdb.Rename(clitest.Context(t), "{order:8}", "{order:7}")
	f.run("show --foreign {order:7}").Assert(t, cli.ExitOK, "waiting  0 processes", "")
}

// A restricted user sees what its permissions allow, and the output names the missing ones.
func TestForeignLocksRespectPermissions(t *testing.T) {
	t.Parallel()
	f, server := startForeignFixture(t)
	rule := documentedViewerRule(t)
	canCheckACL := server.Do(t, "EVAL", "return redis.acl_check_cmd and 1 or 0", "0") == int64(1)
	assertNoDenial := func() {
		t.Helper()
		if canCheckACL {
			assert.Len(t, server.Do(t, "ACL", "LOG").([]any), 0)
		}
	}

	f.url = clitest.CreateUser(t, server, strings.Fields(rule+" ~job-lock:* ~order:* ~invoice")...)
	f.assertListed("--foreign", "invoice Symfony", "job-lock:default:report ShedLock web-3")
	f.assertListed("--foreign order:*", "order:7")
	f.run("ls --foreign --json").Assert(t, cli.ExitOK, "", "whether Redisson holds 1 hash; it needs +hlen and +hgetall")
	f.run("ls --foreign session:*").Assert(t, cli.ExitOK, "", "has no permission for 250 keys that match")
	f.run("show --foreign order:7").Assert(t, cli.ExitOK, "holder   another program", "")
	f.run("break --foreign order:7").Assert(t, cli.ExitFailed, "", " HGETALL order:7")
	f.run("show node").Assert(t, cli.ExitOK, "the lock is free", "")
	assertNoDenial()
	advice := "grant the Redis user access to the library's keys"
	f.run("show --foreign --check node").Assert(t, cli.ExitUnavailable, "", advice)

	f.url = clitest.CreateUser(t, server, strings.Fields(rule+" ~order:* +hlen +hgetall")...)
	f.assertListed("--foreign", "order:7 Redisson client 51355f03, thread 57")
	assertNoDenial()

	f.url = clitest.CreateUser(t, server, "~job-lock:*", "+@all") // no access to Lockkeeper's own keys
	f.assertListed("--foreign job-lock:*", "job-lock:default:report ShedLock web-3")

	f.url = clitest.CreateUser(t, server, "~*", "+@all", "-get", "-getrange")
	f.run("ls --foreign").Assert(t, cli.ExitUnavailable, "", "rejected the request")
}

// ElastiCache Serverless refuses a script without a key: https://github.com/django/channels_redis/issues/379
func TestForeignLocksWhereScriptsNeedAKey(t *testing.T) {
	t.Parallel()
	f, server := startForeignFixture(t)
	service := redistest.Service{Command: func(words []string) []string {
		if strings.HasPrefix(strings.ToUpper(words[0]), "EVAL") && words[2] == "0" {
			return []string{"EVAL", "return redis.error_reply('ERR a script needs a key')", "0"}
		}
		return words
	}}
	f.url = "redis://" + service.Start(t, server)

	f.assertListed("--foreign job-lock:*", "job-lock:default:report ShedLock web-3")
}

// The recipe in docs/reference/run.md holds a lock until its stdin is closed, and closes stdout if the lock is lost.
func TestHoldThroughAPipe(t *testing.T) {
	t.Parallel()
	manual := clitest.ReadFile(t, "../../../../docs/reference/run.md")
	_, recipe, found := strings.Cut(manual, "\nlockkeeper run -q NAME -- sh -c '")
	recipe, _, _ = strings.Cut(recipe, "'\n")
	require.True(t, found, "the manual must contain the recipe")
	f := newLockFixture(t)

	for ttl, want := range map[string]int{"1h": cli.ExitOK, "6s": cli.ExitLost} {
		cmd := clitest.Command(t, nil, "run", "--redis", f.server.URL(), "--ttl", ttl, "-q", "NAME", "--", "sh", "-c", recipe)
		in, _ := cmd.StdinPipe() // fails only after Start
		out, _ := cmd.StdoutPipe()
		require.NoError(t, cmd.Start())
		fence, _ := bufio.NewReader(out).ReadString('\n')

		if want == cli.ExitOK {
			f.run("show", "NAME").Assert(t, cli.ExitOK, "fence    "+fence, "")
			_ = in.Close()
		} else {
			f.server.Do(t, "DEL", "lockkeeper:NAME")
		}
		_, _ = io.Copy(io.Discard, out)
		err := cmd.Wait()

		assert.Equal(t, cmd.ProcessState.ExitCode(), want, err)
		f.run("show", "NAME", "--check").Assert(t, cli.ExitFailed, "", "")
	}
}
