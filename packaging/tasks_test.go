package packaging_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/sqltest"
)

// taskPages have steps for an operator, which make sense only in a certain situation.
var taskPages = []string{"docs/operations/flush.md", "docs/operations/maintenance.md"}

// tasks has a function for each section of these pages that has commands. It causes the situation, does what the section
// says in words, runs the section's blocks in between, and checks the result.
var tasks = map[string]func(*task){
	"Running a flush":            lookAtStatus,
	"When Redis loses its data":  refillRedis,
	"After a restore":            acceptRestore,
	"Parked keys":                retryParked,
	"Find out why rows are late": findLateRows,
	"Compare keys with rows":     repairRows,
	"Rename a column":            renameColumn,
	"Remove a job":               removeJob,
	"Upgrade or move PostgreSQL": movePostgres,
	"Upgrade or move Redis":      moveRedis,
	"Remove Lockkeeper":          removeLockkeeper,
}

// A task is a reader with the blocks of one section that have not run yet.
type task struct {
	*reader
	blocks []block
}

// followTasks runs each section of a page with new data.
func followTasks(t *testing.T, m *machine, u used, files map[string]string, blocks []block) {
	for len(blocks) > 0 {
		start, n := blocks[0], 1
		for n < len(blocks) && blocks[n].heading == start.heading {
			n++
		}
		section := blocks[:n]
		blocks = blocks[n:]
		u[start.heading] = true
		t.Run(start.heading, func(t *testing.T) {
			follow := tasks[start.heading]
			if follow == nil {
				t.Fatal("the table tasks lacks this section")
			}
			k := &task{newReader(t, m, u, files, start.page), section}
			t.Cleanup(k.stop)
			k.createData()
			follow(k)
			if len(k.blocks) > 0 {
				t.Errorf("this block has not run:\n%s", k.blocks[0].text)
			}
		})
	}
}

// createData makes a player and an article, which no worker has seen yet.
func (k *task) createData() {
	k.Helper()
	k.forgetJobs()
	k.must("export LOCKKEEPER_DATABASE_PASSWORD=secret && rm -f *.db*")
	k.must(`sed -i '1i ttl: 1h\ninterval: 100ms' players.yaml views.yaml`) // a busy machine must not end a worker's term
	k.must("sqlite3 blog.db 'CREATE TABLE articles (id INTEGER PRIMARY KEY, views INTEGER); INSERT INTO articles VALUES (7, 1000)'")
	k.redis("HSET player:7 name Ann points 12")
	k.redis("INCRBY views:7 3")
}

// next runs the next block, and returns its output. Only the statements that begin like one of failing must fail.
func (k *task) next(failing ...string) (out string) {
	k.Helper()
	if len(k.blocks) == 0 {
		k.Fatal("the section has no further block")
	}
	text := k.machine.as.Replace(k.blocks[0].text)
	k.blocks = k.blocks[1:]
	for _, statement := range statements(text) {
		if works, ok := k.used.find(services, statement); ok {
			k.serve(statement, works, 1)
			continue
		}
		mustFail := slices.ContainsFunc(failing, func(beginning string) bool { return strings.HasPrefix(statement, beginning) })
		printed, code := k.do(statement)
		if (code != 0) != mustFail {
			k.Fatalf("%s\nexit code %d\n%s", statement, code, printed)
		}
		out += printed
	}
	return out
}

// start starts a worker for the file of a job.
func (k *task) start(job string) {
	k.Helper()
	k.serve("lockkeeper flush run --migrate -f "+job+".yaml", "", 1)
}

// work starts a worker, and waits until it has written what Redis has.
func (k *task) work(job string) {
	k.Helper()
	k.serve("lockkeeper flush run --migrate -f "+job+".yaml", "epoch=", 1)
	k.drain(job)
}

func (k *task) drain(job string) {
	k.Helper()
	k.must("lockkeeper flush drain -f " + job + ".yaml")
}

// awaitState waits until the status of a job has a text.
func (k *task) awaitState(job, state string) {
	k.Helper()
	out := ""
	defer func() {
		if k.Failed() {
			k.Log(out)
		}
	}()
	k.until("status says "+state, func() bool {
		out, _ = k.do("lockkeeper flush status -f " + job + ".yaml") // fails while a server is down
		return strings.Contains(out, state)
	})
}

func (k *task) redis(command string) string {
	k.Helper()
	return strings.TrimSpace(k.must("redis-cli -u $LOCKKEEPER_REDIS " + command))
}

func (k *task) postgres(query string) string {
	k.Helper()
	return strings.TrimSpace(k.must(fmt.Sprintf(`psql -At "${LOCKKEEPER_DATABASE:-postgres://flusher@127.0.0.1/game}" -c %q`, query)))
}

func (k *task) sqlite(query string) string {
	k.Helper()
	return strings.TrimSpace(k.must(fmt.Sprintf("sqlite3 -cmd '.timeout 120000' blog.db %q", query)))
}

func (k *task) wantEqual(got, want string) {
	k.Helper()
	if got != want {
		k.Errorf("got %q, want %q", got, want)
	}
}

func (k *task) wantIn(out, want string) {
	k.Helper()
	if !strings.Contains(out, want) {
		k.Errorf("%q is missing in\n%s", want, out)
	}
}

func (k *task) wantNotIn(out, unwanted string) {
	k.Helper()
	if strings.Contains(out, unwanted) {
		k.Errorf("%q is in\n%s", unwanted, out)
	}
}

func lookAtStatus(k *task) {
	k.work("players")
	k.awaitState("players", "OK")
	k.wantIn(k.next(), "players")
}

func refillRedis(k *task) {
	k.work("players")
	k.work("views")
	k.stop()
	k.machine.redis.Kill()
	k.machine.redis.Restart()
	k.redis("HINCRBY player:7 points 1")
	k.redis("INCR views:7")
	for _, job := range []string{"players", "views"} {
		k.start(job)
		k.awaitState(job, "REDIS EMPTIED")
	}
	k.wantIn(k.next("lockkeeper flush load"), "player:7")
	k.next()
	k.wantEqual(k.redis("HGET player:7 points"), "12")
	k.wantEqual(k.postgres("SELECT name, score FROM player"), "Ann|12")
	k.next()
	k.wantEqual(k.sqlite("SELECT views FROM articles"), "1004")
}

func acceptRestore(k *task) {
	k.work("views")
	k.sqlite(".backup backup.db")
	k.redis("INCRBY views:7 10")
	k.drain("views")
	k.stop()
	k.sqlite(".restore backup.db")
	k.redis("INCRBY views:7 100")
	k.start("views")
	k.awaitState("views", "RESTORED")
	k.next()
	k.wantEqual(k.sqlite("SELECT views FROM articles"), "1103")
}

func retryParked(k *task) {
	k.redis("INCRBY views:8 5")
	k.work("views")
	k.awaitState("views", "PARKED KEYS")
	k.wantIn(k.next(), "views:8")
	k.sqlite("INSERT INTO articles VALUES (8, 0)")
	k.wantNotIn(k.next(), "views:8")
	k.wantEqual(k.sqlite("SELECT views FROM articles WHERE id = 8"), "5")
}

// findLateRows follows the first row of the section's table.
func findLateRows(k *task) {
	k.must("cp players.yaml follows.yaml && sed -i /follow/d players.yaml")
	k.work("players")
	k.awaitState("players", "OK")
	k.wantIn(k.next("lockkeeper flush verify"), "player:7")
	k.stop()
	k.work("follows")
	k.wantEqual(k.postgres("SELECT name FROM player"), "Ann")
}

func repairRows(k *task) {
	k.work("players")
	k.postgres("UPDATE player SET score = 0")
	k.next()
	k.wantEqual(k.postgres("SELECT score FROM player"), "12")
}

func renameColumn(k *task) {
	k.work("players")
	k.next()
	k.redis("HSET player:8 name Bob")
	k.awaitState("players", "MAPPING PAUSED")
	k.stop()
	k.work("players")
	k.next()
	k.wantEqual(k.postgres("SELECT nickname FROM player ORDER BY id"), "Ann\nBob")
}

func removeJob(k *task) {
	k.work("views")
	k.redis("INCR views:7")
	k.next()
	k.stop()
	k.wantIn(k.must("lockkeeper status"), "views")
	k.wantNotIn(k.next(), "views")
	k.wantEqual(k.sqlite("SELECT views FROM articles"), "1004")
}

// countInPostgres adds the mapping of views.yaml to players.yaml, so that a task also has to keep a count exact.
func (k *task) countInPostgres() {
	k.Helper()
	k.must("sed '1,/^mappings:/d' views.yaml >>players.yaml")
	k.postgres("DROP TABLE IF EXISTS articles; CREATE TABLE articles (id bigint PRIMARY KEY, views bigint); INSERT INTO articles VALUES (7, 1000)")
}

// upgradeInPlace stops the server, and replaces its data by the result of pg_upgrade. That is a new cluster with another
// system identifier, also between equal versions.
const upgradeInPlace = `(set -e
data=$(psql -At -h 127.0.0.1 -U lockkeeper game -c 'SHOW data_directory')
bin=$(dirname "$(cut -d ' ' -f 1 $data/postmaster.opts)")
owner="setpriv --reuid $(stat -c %u $data)"
cd $data/..
$owner $bin/pg_ctl stop --pgdata $data --mode fast --timeout 120
$owner $bin/initdb --pgdata upgraded --username lockkeeper --auth trust --encoding UTF8 --locale C --no-sync
$owner $bin/pg_upgrade -b $bin -B $bin -d $data -D upgraded -U lockkeeper -O '-c fsync=off' --no-sync --link
rm -r $data && mv upgraded $data)`

func movePostgres(k *task) {
	k.countInPostgres()
	k.work("players")
	k.must(upgradeInPlace)
	k.redis("INCRBY views:7 10")
	if err := k.machine.database.Restart(); err != nil {
		k.Fatal(err)
	}
	k.until("the worker goes on", func() bool { return k.postgres("SELECT views FROM articles") == "1013" })

	server := sqltest.Start(k, sqltest.Postgres)
	k.must("psql " + server.URL("postgres") + " -c 'CREATE ROLE flusher LOGIN' -c 'CREATE DATABASE game OWNER flusher'")
	k.must("OLD=postgres://flusher@" + k.machine.database.Addr() + "/game NEW=postgres://flusher@" + server.Addr() + "/game")
	k.stop()
	k.redis("INCRBY views:7 100")
	k.next()
	k.next()
	k.wantEqual(k.postgres("SELECT views FROM articles"), "1113")

	k.stop()
	k.must("unset LOCKKEEPER_DATABASE")
	k.start("players")
	k.awaitState("players", "OTHER DATABASE")
}

func moveRedis(k *task) {
	k.countInPostgres()
	k.work("players")
	k.redis("INCRBY views:7 10")
	k.redis("SHUTDOWN SAVE")
	k.machine.redis.Restart("--repl-diskless-sync-delay", "0")
	k.must("rm " + k.machine.redis.Dir() + "/dump.rdb") // later restarts are to be empty
	k.redis("INCRBY views:7 100")
	k.until("the worker goes on", func() bool { return k.postgres("SELECT views FROM articles") == "1113" })

	server := redistest.Start(k)
	k.must("OLD=$LOCKKEEPER_REDIS NEW=" + server.URL())
	k.next()
	k.stop()
	k.redis("INCRBY views:7 1000")
	k.next()
	k.work("players")
	k.next()
	k.wantEqual(k.postgres("SELECT views FROM articles"), "2113")
	k.stop() // before the new server ends
}

func removeLockkeeper(k *task) {
	k.countInPostgres()
	k.work("players")
	k.must("lockkeeper run \"Ann's report\" -- true")
	k.serve("lockkeeper schedule run -f nightly.yaml", "", 1)
	k.until("the schedule has a history", func() bool {
		_, code := k.do("lockkeeper schedule trigger -f nightly.yaml report --wait") // fails until the process has joined
		return code == 0
	})
	k.stop()
	k.next()
	k.wantEqual(k.redis("KEYS '*'"), "player:7")
	k.wantEqual(k.postgres("SELECT count(*) FROM information_schema.columns WHERE table_name || column_name LIKE '%lockkeeper%'"), "0")
	k.wantEqual(k.postgres("SELECT name, views FROM player, articles"), "Ann|1003")
}
