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

// foreignKeys are commands that write keys as the libraries do, each with the holder that is recognised. All keys get
// a TTL, except those with "forever" in their names.
var foreignKeys = []struct{ command, holder string }{
	// github.com/redisson/redisson at 66863978b: RedissonLock.java, RedissonReadLock.java and RedissonWriteLock.java
	{"HSET order:7 " + clientID + ":57 2", "Redisson client 51355f03, thread 57"},
	{"HSET {order:8} " + clientID + ":58 1", "Redisson client 51355f03, thread 58"},
	{"HSET odd{forever " + clientID + ":59 1", "Redisson client 51355f03, thread 59"},
	{"HSET rw:one mode read " + clientID + ":1 1", "Redisson client 51355f03, thread 1 (reader)"},
	{"HSET rw:two mode read " + clientID + ":2 1 " + clientID + ":1 1", "Redisson client 51355f03, thread 1 (1 of 2 readers)"},
	{"HSET rw:write mode write " + clientID + ":3:write 1 " + clientID + ":3 1", "Redisson client 51355f03, thread 3"},
	// node-redisson 1.0.4 on npm: dist/locks/RedissonBaseLock.js
	{"HSET node " + clientID + ":" + secretID + " 1", "Redisson client 51355f03"},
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
	{"SET data:mark __write__", ""},
	{"ZADD data:ranks 1 __read__ 2 __write__", ""},
	{"RPUSH data:list " + secret, ""},
	{"SADD data:set " + secret, ""},
	{"XADD data:stream * a " + secret, ""},
}

// A foreignStage is a Redis with foreignKeys, a lock of Lockkeeper, and some pages of keys that are no locks.
type foreignStage struct {
	t   *testing.T
	rdb redis.UniversalClient
	url string
}

func newForeignStage(t *testing.T, rdb redis.UniversalClient, url string) *foreignStage {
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
	return &foreignStage{t, rdb, url}
}

func startForeignStage(t *testing.T) (*foreignStage, *redistest.Server) {
	t.Helper()
	server := redistest.Start(t)
	return newForeignStage(t, clitest.Redis(t, server), server.URL()), server
}

// run runs the program, and checks that it prints no secret.
func (s *foreignStage) run(line string) clitest.Result {
	s.t.Helper()
	r := clitest.Run(s.t, append(strings.Fields(line), "--redis", s.url)...)
	assert.NotContains(s.t, r.Stdout+r.Stderr, secret, line, r)
	return r
}

// lists checks the locks of ls --json, each as its name and its label.
func (s *foreignStage) lists(args string, want ...string) {
	s.t.Helper()
	r := s.run("ls --json " + args)
	var locks []monitor.Lock
	err := json.Unmarshal([]byte(r.Stdout), &locks)
	require.NoError(s.t, err)
	require.Equal(s.t, r.Code, cli.ExitOK)
	var got []string
	for _, l := range locks {
		got = append(got, strings.TrimSpace(l.Name+" "+l.Holder.Label))
		library, _, _ := strings.Cut(l.Holder.Label, " ")
		assert.True(s.t, l.Holder.Foreign, l.Name)
		assert.Equal(s.t, l.Holder.Library, library, l.Name)
	}
	slices.Sort(want)
	assert.SliceEqual(s.t, got, want, args)
}

func TestForeignLocks(t *testing.T) {
	t.Parallel()
	t.Run("one server", func(t *testing.T) {
		t.Parallel()
		s, _ := startForeignStage(t)
		testForeignLocks(s)
	})
	t.Run("cluster", func(t *testing.T) {
		testcost.Long(t, "the tests on a cluster")
		t.Parallel()
		nodes := redistest.StartCluster(t, 2, 0)
		rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{nodes[0].Addr()}})
		t.Cleanup(func() { _ = rdb.Close() })
		testForeignLocks(newForeignStage(t, rdb, clitest.ClusterURL(nodes...)))
	})
}

func testForeignLocks(s *foreignStage) {
	t := s.t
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
		s.run("show --foreign "+name).Assert(t, cli.ExitOK, "holder   "+holder, "")
		s.run("show --foreign --json "+name).Assert(t, cli.ExitOK, `"foreign": true`, "")
		s.run("break --foreign --fence 5 "+name).Assert(t, cli.ExitFailed, "", holder+" holds "+name+", and lockkeeper never deletes its key")
		s.run("show --foreign --check "+name).Assert(t, cli.ExitOK, "", "")
	}
	s.lists("--foreign", known...)
	s.lists("--foreign data:*", data...)
	s.lists("--foreign lock*", "lock:forever", "lock:readers")
	s.lists("--foreign lock:forever", "lock:forever")
	s.lists("--foreign {lock*")
	s.lists("--foreign *ion:*")
	s.lists("--foreign nothing")
	s.lists("--prefix job-lock:", "default:report ShedLock web-3")
	s.run("ls --foreign").Assert(t, cli.ExitOK, "Redisson client 51355f03, thread 57", "ls --foreign 'lock:*'")
	s.run("ls --foreign x*").Assert(t, cli.ExitOK, `no foreign lock was found that matches "x*"`, "")
	s.run("ls --prefix= order:*").Assert(t, cli.ExitOK, "no lock is held", "ls --foreign")

	s.run("show --prefix= order:7").Assert(t, cli.ExitOK, "holder   Redisson client 51355f03, thread 57", "")
	s.run("show --foreign job-lock:default:report").Assert(t, cli.ExitOK, "since    2020-01-02T03:04:05Z by the holder's clock, for ", "")
	s.run("show order:7").Assert(t, cli.ExitOK, "thread 57 holds the key order:7, which has no prefix: lockkeeper show order:7 --foreign", "")
	s.run("show --foreign lockkeeper:report").Assert(t, cli.ExitOK, "holder   web-2/77", "")
	s.run("show --foreign --check nothing").Assert(t, cli.ExitFailed, "", "")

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
		s.run("break "+line).Assert(t, cli.ExitFailed, "", want)
	}
	s.lists("--foreign", known...)
	s.run("show report --check").Assert(t, cli.ExitOK, "", "")
}

// Processes of Lockkeeper that wait for another library's lock are shown.
func TestWaitersOfForeignLocks(t *testing.T) {
	t.Parallel()
	s, _ := startForeignStage(t)
	locks, err := lockkeeper.New(goredisconn.New(s.rdb), lockkeeper.Config{Label: "web-3/9", Prefix: lockkeeper.NoPrefix})
	require.NoError(t, err)
	defer func() { _ = locks.Close(clitest.Context(t)) }()
	go func() { _, _ = locks.Mutex("order:7").Acquire(t.Context()) }() // until Close
	redistest.WaitFor(t, "a process waits", func() bool { return strings.Contains(s.run("ls --foreign --json order:7").Stdout, `"waiting":1`) })
	r := s.run("show --foreign order:7")
	r.Assert(t, cli.ExitOK, "1     web-3/9", "")
	r.Assert(t, cli.ExitOK, "holder   Redisson client", "")
	s.rdb.Rename(clitest.Context(t), "{order:8}", "{order:7}")
	s.run("show --foreign {order:7}").Assert(t, cli.ExitOK, "waiting  0 processes", "")
}

// A user gets what its rights allow, and is told what it lacks.
func TestRightsToForeignLocks(t *testing.T) {
	t.Parallel()
	s, server := startForeignStage(t)
	_, rule, _ := strings.Cut(clitest.ReadFile(t, "../../../../docs/operations/redis-acl.md"), "ACL SETUSER looks on >password ")
	rule, _, _ = strings.Cut(rule, "\n")
	canAskFirst := server.Do(t, "EVAL", "return redis.acl_check_cmd and 1 or 0", "0") == int64(1)
	wantNoDenial := func() {
		t.Helper()
		if denied := server.Do(t, "ACL", "LOG").([]any); canAskFirst && len(denied) > 0 {
			t.Errorf("ACL LOG has %v", denied)
		}
	}

	s.url = clitest.CreateUser(t, server, strings.Fields(rule+" ~job-lock:* ~order:* ~invoice")...)
	s.lists("--foreign", "invoice Symfony", "job-lock:default:report ShedLock web-3")
	s.lists("--foreign order:*", "order:7")
	s.run("ls --foreign --json").Assert(t, cli.ExitOK, "", "whether Redisson holds 1 hash; it needs +hlen and +hgetall")
	s.run("ls --foreign session:*").Assert(t, cli.ExitOK, "", "has no permission for 250 keys that match")
	s.run("show --foreign order:7").Assert(t, cli.ExitOK, "holder   another program", "")
	s.run("break --foreign order:7").Assert(t, cli.ExitFailed, "", " HGETALL order:7")
	s.run("show node").Assert(t, cli.ExitOK, "the lock is free", "")
	wantNoDenial()
	s.run("show --foreign --check node").Assert(t, cli.ExitUnavailable, "", "grant the Redis user access to the library's keys")

	s.url = clitest.CreateUser(t, server, strings.Fields(rule+" ~order:* +hlen +hgetall")...)
	s.lists("--foreign", "order:7 Redisson client 51355f03, thread 57")
	wantNoDenial()

	s.url = clitest.CreateUser(t, server, "~job-lock:*", "+@all") // no right to Lockkeeper's own keys
	s.lists("--foreign job-lock:*", "job-lock:default:report ShedLock web-3")

	s.url = clitest.CreateUser(t, server, "~*", "+@all", "-get", "-getrange")
	s.run("ls --foreign").Assert(t, cli.ExitUnavailable, "", "rejected the request")
}

// ElastiCache Serverless refuses a script without a key: https://github.com/django/channels_redis/issues/379
func TestForeignLocksWhereScriptsNeedAKey(t *testing.T) {
	t.Parallel()
	s, server := startForeignStage(t)
	service := redistest.Service{Command: func(words []string) []string {
		if strings.HasPrefix(strings.ToUpper(words[0]), "EVAL") && words[2] == "0" {
			return []string{"EVAL", "return redis.error_reply('ERR a script needs a key')", "0"}
		}
		return words
	}}
	s.url = "redis://" + service.Start(t, server)
	s.lists("--foreign job-lock:*", "job-lock:default:report ShedLock web-3")
}

// The recipe of docs/reference/run.md holds a lock until its input ends, and its output ends with the lock.
func TestHoldThroughAPipe(t *testing.T) {
	t.Parallel()
	_, recipe, found := strings.Cut(clitest.ReadFile(t, "../../../../docs/reference/run.md"), "\nlockkeeper run -q NAME -- sh -c '")
	recipe, _, _ = strings.Cut(recipe, "'\n")
	require.True(t, found, "there is no recipe")
	s := newLockStage(t)
	for ttl, want := range map[string]int{"1h": cli.ExitOK, "6s": cli.ExitLost} {
		cmd := clitest.Command(t, nil, "run", "--redis", s.server.URL(), "--ttl", ttl, "-q", "NAME", "--", "sh", "-c", recipe)
		in, _ := cmd.StdinPipe() // fails only after Start
		out, _ := cmd.StdoutPipe()
		require.NoError(t, cmd.Start())
		fence, _ := bufio.NewReader(out).ReadString('\n')
		if want == cli.ExitOK {
			s.program("show", "NAME").Assert(t, cli.ExitOK, "fence    "+fence, "")
			_ = in.Close()
		} else {
			s.server.Do(t, "DEL", "lockkeeper:NAME")
		}
		_, _ = io.Copy(io.Discard, out)
		err := cmd.Wait()
		assert.Equal(t, cmd.ProcessState.ExitCode(), want, err)
		s.program("show", "NAME", "--check").Assert(t, cli.ExitFailed, "", "")
	}
}
