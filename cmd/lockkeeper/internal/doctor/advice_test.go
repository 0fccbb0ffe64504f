package doctor_test

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/doctor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// adviceCases provokes each finding that prints a Redis command, and some whose obvious command would do harm.
var adviceCases = []struct {
	name      string
	printedBy string // the function that sets the finding's commands; "" if it needs none
	finding   string // a part of its first line
	provoke   func(d *deployment)
	afterward func(d *deployment) // a later event that the application must survive too; may be nil
}{
	{
		name: "full cache", finding: "can evict any key",
		provoke: func(d *deployment) {
			d.do("CONFIG SET maxmemory 8mb", "CONFIG SET maxmemory-policy allkeys-lru")
			d.fillCache()
			d.isCache = true
		},
		afterward: (*deployment).fillCache,
	},
	{
		name: "cache that is filling", finding: "evicts keys with a TTL",
		provoke:   func(d *deployment) { d.do("CONFIG SET maxmemory 8mb", "CONFIG SET maxmemory-policy volatile-lru") },
		afterward: (*deployment).fillCache,
	},
	{
		name: "no password", finding: "without a password",
		provoke: (*deployment).appearRemote,
	},
	{
		name: "administrator as workload", finding: "more permissions than Lockkeeper needs",
		provoke: (*deployment).appearRemote,
	},
	{
		name: "failed snapshot", printedBy: "checkWrites", finding: "the last snapshot failed, and",
		provoke: func(d *deployment) {
			obstacle := filepath.Join(d.primary.Dir(), "dump.rdb")
			require.NoError(d.t, os.Mkdir(obstacle, 0o700))
			d.do(`CONFIG SET save "3600 1"`, "BGSAVE")
			d.waitForInfo("rdb_last_bgsave_status:err")
			require.NoError(d.t, os.Remove(obstacle))
		},
	},
	{
		name: "no persistence", printedBy: "checkPersistence", finding: "persistence is disabled",
		provoke:   func(*deployment) {},
		afterward: (*deployment).restartWithAOF,
	},
	{
		name: "only snapshots", printedBy: "checkPersistence", finding: "since its last snapshot",
		provoke:   func(d *deployment) { d.do(`CONFIG SET save "3600 1"`) },
		afterward: (*deployment).restartWithAOF,
	},
	{
		name: "take without persistence", printedBy: "takePersistence", finding: "a Redis restart loses entries",
		provoke:   func(d *deployment) { d.addJob(takenMapping) },
		afterward: (*deployment).restartWithAOF,
	},
	{
		name: "take with only snapshots", printedBy: "takePersistence", finding: "the last snapshot restores entries",
		provoke: func(d *deployment) {
			d.do(`CONFIG SET save "3600 1"`)
			d.addJob(takenMapping)
		},
		afterward: (*deployment).restartWithAOF,
	},
	{
		name: "no fsync", printedBy: "checkAppendFsync", finding: "appendfsync no",
		provoke: func(d *deployment) { d.do("CONFIG SET appendonly yes", "CONFIG SET appendfsync no") },
	},
	{
		name: "one replica", finding: "min-replicas-to-write 0",
		provoke: func(d *deployment) {
			redistest.SkipOnRedis6(d.t, "min-replicas-to-write in scripts")
			d.addReplicas(1)
		},
		afterward: (*deployment).failOver,
	},
	{
		name: "two replicas", printedBy: "checkMinReplicas", finding: "min-replicas-to-write 0",
		provoke: func(d *deployment) {
			redistest.SkipOnRedis6(d.t, "min-replicas-to-write in scripts")
			d.addReplicas(2)
		},
		afterward: (*deployment).failOver,
	},
	{
		name: "key of another type", printedBy: "conflicts", finding: "another program uses",
		provoke: func(d *deployment) {
			d.do("HSET app:cart item 7")
			d.flags = []string{"--prefix", "app:"}
		},
	},
	{
		name: "application's key under the prefix", printedBy: "locksWithoutTTL", finding: "no TTL",
		provoke: func(d *deployment) { d.flags = []string{"--prefix", "app:"} },
	},
	{
		name: "slow command", printedBy: "checkStalls", finding: "command took", // on a busy host, another can be slower
		provoke: func(d *deployment) { d.do("DEBUG SLEEP 0.2") },
	},
	{
		name: "few free connections", printedBy: "checkConnections", finding: "of 100 connections are in use",
		provoke: func(d *deployment) {
			d.do("CONFIG SET maxclients 100")
			for range 80 {
				d.run(d.connect(), "PING")
			}
		},
	},
	{
		name: "idle timeout", printedBy: "checkConnections", finding: "closes connections that are idle",
		provoke: func(d *deployment) {
			d.do("CONFIG SET timeout 600")
			d.flags = []string{"--ttl", "1h"}
		},
	},
	{
		name: "no keepalive", printedBy: "checkSubscriptions", finding: "tcp-keepalive 0",
		provoke: func(d *deployment) { d.do("CONFIG SET tcp-keepalive 0") },
	},
	{
		name: "small Pub/Sub buffer", printedBy: "checkSubscriptions", finding: "disconnects a subscriber",
		provoke: func(d *deployment) { d.do(`CONFIG SET client-output-buffer-limit "pubsub 1000 0 0"`) },
	},
	{
		name: "no script limit", printedBy: "checkScripts", finding: "lua-time-limit 0",
		provoke: func(d *deployment) { d.do("CONFIG SET lua-time-limit 0") },
	},
	{
		name: "unserved hash slot", printedBy: "checkCluster", finding: "serves 16383 of its 16384 slots",
		provoke: func(d *deployment) {
			d.use(redistest.StartCluster(d.t, 1, 0, redistest.Args("--cluster-require-full-coverage", "no"))[0])
			d.url = clitest.ClusterURL(d.primary)
			d.do("CLUSTER DELSLOTS 0")
		},
	},
	{
		name: "missing permission", printedBy: "missingPermissions", finding: "lacks +zadd",
		provoke: func(d *deployment) { d.shareUser("-zadd") },
	},
	{
		name: "CONFIG denied", finding: "CONFIG was denied",
		provoke: func(d *deployment) { d.shareUser("") },
	},
	{
		name: "INFO denied", printedBy: "checkSettings", finding: "INFO was denied",
		provoke: func(d *deployment) { d.shareUser("-info") },
	},
	{
		name: "failover pause without INFO", printedBy: "checkConfiguredPause", finding: "permission to detect a failover",
		provoke: func(d *deployment) {
			d.shareUser("-info")
			d.flags = []string{"--failover-pause", "1m"}
		},
	},
	{
		name: "--replicas without WAIT", printedBy: "checkLock", finding: "could not acquire a test lock",
		provoke: func(d *deployment) {
			d.addReplicas(1)
			d.shareUser("")
			d.flags = []string{"--replicas", "1"}
		},
	},
	{
		name: "take without WAIT", printedBy: "takeReplicas", finding: "can't run WAIT",
		provoke: func(d *deployment) {
			d.addJob(takenMapping)
			d.shareUser("allkeys +@all -@admin -wait")
		},
	},
	{
		name: "take with a replica and without WAIT", printedBy: "takeReplicas", finding: "wait for staged batches",
		provoke: func(d *deployment) {
			d.addReplicas(1)
			d.addJob(takenMapping)
			d.shareUser("allkeys +@all -@admin -wait")
		},
	},
	{
		name: "follow without permissions", printedBy: "checkFollow", finding: "change capture is unavailable",
		provoke: func(d *deployment) {
			d.addJob(followedMapping)
			d.shareUser("allkeys +@read +@write")
		},
	},
	{
		name: "follow without notifications", printedBy: "checkFollow", finding: "change capture is unavailable",
		provoke: func(d *deployment) {
			d.addJob(followedMapping)
			d.disableTracking()
		},
	},
	{
		name: "follow without expiry events", printedBy: "checkFollow", finding: "not reporting expired hash fields",
		provoke: func(d *deployment) {
			if !regexp.MustCompile(`valkey_version:(9|\d\d)`).MatchString(d.info()) {
				d.t.Skip("only Valkey 9 and newer need the class x for expired hash fields")
			}

			d.addJob("  - {keys: 'user:{id}', follow: true, table: users, create: true, key: {id: int64}, columns: {name: text}}\n")
			d.disableTracking()
			d.events = "Egh"
			d.do("CONFIG SET notify-keyspace-events " + d.events)
		},
	},
	{
		name: "Sentinel without WAIT", printedBy: "missingFailoverPermissions", finding: "permission to wait for replicas",
		provoke: func(d *deployment) {
			d.useSentinels()
			d.shareUser("")
		},
	},
	{
		name: "Sentinel hides its replicas", printedBy: "missingFailoverPermissions", finding: "permission to list replicas",
		provoke: func(d *deployment) { d.restrictSentinelUser("-sentinel|replicas") },
	},
	{
		name: "Sentinel hides its primary", printedBy: "checkSentinelView", finding: "rejected a query",
		provoke: func(d *deployment) { d.restrictSentinelUser("-sentinel|master") },
	},
}

const takenMapping = `  - {keys: fans, source: set, take: true, table: fan, create: true, each: {name: "{id}"}, key: {id: int64}}
`

// readOnlyCommand matches the commands that only help to investigate a finding, and so can't end it.
var readOnlyCommand = regexp.MustCompile(`^(GET|TYPE|CLIENT LIST|CLUSTER NODES|SLOWLOG GET)\b`)

func TestPrintedCommandsEndFindingAndSpareApplication(t *testing.T) {
	testcost.Long(t, "a deployment for each finding")
	t.Parallel()
	for _, tt := range adviceCases {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			d := newDeployment(t)
			tt.provoke(d)
			var found *doctor.Finding
			redistest.WaitFor(t, "doctor reports "+tt.finding, func() bool {
				found = d.find(tt.finding)
				return found != nil
			})
			t.Logf("commands: %q", found.Commands)
			assert.True(t, tt.printedBy == "" || len(found.Commands) > 0, "the finding must print a command")

			d.paste(found.Commands)

			d.assertApplicationWorks()
			if slices.ContainsFunc(found.Commands, func(command string) bool { return !readOnlyCommand.MatchString(command) }) {
				redistest.WaitFor(t, "the finding has ended", func() bool { return d.find(tt.finding) == nil })
			}

			if tt.afterward != nil {
				tt.afterward(d)
				d.assertApplicationWorks()
			}
		})
	}
}

// A deployment is a set of Redis servers that Lockkeeper shares with an application.
type deployment struct {
	t        *testing.T
	primary  *redistest.Server
	replicas []*redistest.Server

	// doctor's arguments
	url   string
	flags []string

	restrictedSentinels []*redistest.Server // if set, the printed commands are for these

	// What the application relies on.
	user, password string // "" for the default user
	events         string // letters of notify-keyspace-events
	isCache        bool   // it tolerates the eviction of any key
}

// invoiceKey is the application's counter, and lastInvoice its value.
const (
	invoiceKey  = "app:next-invoice"
	lastInvoice = "5012"
)

func newDeployment(t *testing.T) *deployment {
	d := &deployment{t: t, events: "Ex"}
	d.use(redistest.Start(t, redistest.Args("--repl-diskless-sync-delay", "0")))
	return d
}

// use makes a server the primary, and gives it the application's data and settings.
func (d *deployment) use(primary *redistest.Server) {
	d.primary = primary
	d.url = primary.URL()
	d.do("SET "+invoiceKey+" "+lastInvoice, "CONFIG SET notify-keyspace-events "+d.events)
}

func (d *deployment) addReplicas(n int) {
	for range n {
		args := redistest.Args("--repl-diskless-sync-delay", "0", "--notify-keyspace-events", d.events,
			"--replicaof", "127.0.0.1", fmt.Sprint(d.primary.Port()))
		d.replicas = append(d.replicas, redistest.Start(d.t, args))
	}

	d.waitForReplicas()
}

func (d *deployment) waitForReplicas() {
	redistest.WaitFor(d.t, "the replicas are online", func() bool {
		return strings.Count(d.info(), "state=online") == len(d.replicas)
	})
	for _, replica := range d.replicas {
		redistest.WaitFor(d.t, "the replica has the data", func() bool { return replica.Try("GET", invoiceKey) == lastInvoice })
	}
}

func (d *deployment) useSentinels() *redistest.Sentinel {
	group := redistest.StartSentinel(d.t)
	group.Set("down-after-milliseconds", "3600000") // a busy host must not cause a failover
	group.WaitForStable()
	d.use(group.Primary())
	d.replicas = slices.DeleteFunc(slices.Clone(group.Servers), func(s *redistest.Server) bool { return s == d.primary })
	d.url = "redis-sentinel://" + strings.Join(group.Addrs(), ",") + "/" + group.Name + "?read_timeout=10s"
	return group
}

func (d *deployment) restrictSentinelUser(rule string) {
	redistest.SkipOnRedis6(d.t, "a way to deny one subcommand")
	d.restrictedSentinels = d.useSentinels().Sentinels
	for _, sentinel := range d.restrictedSentinels {
		sentinel.Do(d.t, "ACL", "SETUSER", "watch", "on", ">pw", "allchannels", "+@all", rule)
	}

	d.flags = []string{"--redis-sentinel-user", "watch", "--redis-sentinel-password-file", clitest.WriteFile(d.t, "password", "pw")}
}

// shareUser makes Lockkeeper and the application log in as one user. It has the permissions of both, changed by rules.
func (d *deployment) shareUser(rules string) {
	permissions := slices.Concat(clitest.MinimalPermissions(d.t), []string{"~app:*", "+incr"}, strings.Fields(rules))
	for _, server := range d.servers() {
		clitest.CreateUser(d.t, server, permissions...)
	}

	d.user = "locks"
	d.password = "pw"
	d.url = strings.Replace(d.url, "://", "://locks:pw@", 1)
}

func (d *deployment) addJob(mapping string) {
	database := filepath.Join(d.t.TempDir(), "shop.db")
	file := clitest.WriteFile(d.t, "shop.yaml", "job: shop\ndatabase: sqlite:"+database+"\nmappings:\n"+mapping)
	require.Equal(d.t, clitest.Run(d.t, "flush", "migrate", "-f", file).Code, 0)
	d.flags = []string{"-f", file}
}

// appearRemote gives doctor an address that reaches the primary on this host, but isn't a loopback address.
func (d *deployment) appearRemote() { d.url = fmt.Sprint("redis://0.0.0.0:", d.primary.Port()) }

// disableTracking leaves keyspace notifications as the only method of change capture.
func (d *deployment) disableTracking() {
	d.url = "redis://" + redistest.Restrictions{Refused: []string{"CLIENT"}}.Service().Start(d.t, d.primary)
}

func (d *deployment) servers() []*redistest.Server {
	return append([]*redistest.Server{d.primary}, d.replicas...)
}

func (d *deployment) info() string { return d.primary.Do(d.t, "INFO").(string) }

func (d *deployment) waitForInfo(field string) {
	redistest.WaitFor(d.t, "INFO shows "+field, func() bool { return strings.Contains(d.info(), field) })
}

// words splits a command as redis-cli does, if it has no escape sequences.
func (d *deployment) words(command string) []string {
	r := csv.NewReader(strings.NewReader(command))
	r.Comma = ' '
	words, err := r.Read()
	require.NoError(d.t, err, command)
	return words
}

// do runs commands on the primary as its administrator.
func (d *deployment) do(commands ...string) {
	for _, command := range commands {
		d.primary.Do(d.t, d.words(command)...)
	}
}

// paste runs doctor's commands on every server, as its hint says. Those that use keys are only for the primary.
func (d *deployment) paste(commands []string) {
	for _, command := range commands {
		servers := []*redistest.Server{d.primary}
		switch {
		case d.restrictedSentinels != nil:
			servers = d.restrictedSentinels
		case strings.HasPrefix(command, "CONFIG ") || strings.HasPrefix(command, "ACL "):
			servers = d.servers()
		}

		for _, server := range servers {
			server.Do(d.t, d.words(command)...)
		}

		if command == "BGSAVE" {
			d.waitForInfo("rdb_bgsave_in_progress:0")
		}
	}
}

// find runs doctor, and returns the first problem that contains text, or nil.
func (d *deployment) find(text string) *doctor.Finding {
	r := clitest.Run(d.t, append([]string{"doctor", "--json", "--redis", d.url}, d.flags...)...)
	var report doctor.Report
	require.NoError(d.t, json.Unmarshal([]byte(r.Stdout), &report), r.Stderr)
	for _, f := range report.Findings {
		if f.Level != doctor.OK && strings.Contains(f.What, text) {
			return &f
		}
	}

	return nil
}

// restartWithAOF restarts the primary as if its config file enabled the append-only file.
func (d *deployment) restartWithAOF() {
	d.waitForInfo("aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0")
	d.primary.Restart("--appendonly", "yes", "--notify-keyspace-events", d.events)
}

// failOver kills the primary and promotes the first replica, as the Sentinels would.
func (d *deployment) failOver() {
	d.primary.Kill()
	d.primary = d.replicas[0]
	d.replicas = d.replicas[1:]
	d.do("REPLICAOF NO ONE")
	for _, replica := range d.replicas {
		replica.Do(d.t, "REPLICAOF", "127.0.0.1", fmt.Sprint(d.primary.Port()))
	}

	d.waitForReplicas()
}

// connect returns a new client with the application's credentials.
func (d *deployment) connect() *redistest.Conn {
	conn := redistest.NewConn(d.primary.Addr())
	conn.User = d.user
	conn.Password = d.password
	d.t.Cleanup(conn.Close)
	return conn
}

// run sends a command of the application, which must succeed.
func (d *deployment) run(conn *redistest.Conn, words ...string) any {
	d.t.Helper()
	reply, err := conn.Do(clitest.Context(d.t), words...)
	require.NoError(d.t, err, "the application's", words[0])
	return reply
}

// fillCache writes 10 MB of cache entries.
func (d *deployment) fillCache() {
	conn := d.connect()
	value := strings.Repeat("x", 10_000)
	for i := range 1000 {
		d.run(conn, "SET", fmt.Sprint("app:cache:", i), value, "EX", "3600")
	}
}

// assertApplicationWorks checks that the application can connect, read and write, that its data and notifications are
// intact, and that no password was added or revealed.
func (d *deployment) assertApplicationWorks() {
	t := d.t
	t.Helper()
	conn := d.connect()
	invoice := d.run(conn, "GET", invoiceKey)
	if !d.isCache {
		assert.Equal[any](t, invoice, lastInvoice, "the application's key")
	}
	d.run(conn, "INCR", "app:views")

	events := d.primary.Do(t, "CONFIG", "GET", "notify-keyspace-events").([]any)[1].(string)
	for _, letter := range d.events {
		assert.Contains(t, events, string(letter), "the application's keyspace notifications")
	}

	assert.Equal(t, d.primary.Try("AUTH", "locks", "PASSWORD"), nil, "the placeholder must not be a password")
	if d.user != "" {
		_, err := conn.Do(t.Context(), "CONFIG", "GET", "requirepass")
		assert.True(t, err != nil, "the user must not be able to read the server's password")
	}
}
