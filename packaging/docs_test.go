package packaging_test

import (
	"context"
	"encoding/json"
	"flag"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The tables below have facts that a page says in words, or that the test can't try here. A key is the
// beginning of a block or of a command. The test fails if a key fits nothing, or if it can neither run
// a block nor find it here.

// notRun are commands that need more than this machine, and blocks that are not commands.
var notRun = map[string]string{
	"sudo systemctl ":         "needs systemd as the first process; packaging/dist makes systemd read the units",
	"journalctl ":             "the same",
	"docker ":                 "needs an engine; packaging/dist builds the image and runs its program",
	"kubectl ":                "needs a cluster; TestKubernetesManifestsAreConsistent reads one manifest, and packaging/dist runs the other in the image",
	"lockkeeper run -q NAME ": "holds the lock until its input ends; TestHoldThroughAPipe runs it",
	"lockkeeper serve --":     "each service runs on two machines here, which share a port; TestServeStartsWithoutRedisAndBecomesReady runs it",
	"curl -u ann ":            "needs the password that a command before it has printed; TestActionsReportResultsAndAreRecorded sends the same",
	"scrape_configs:":         "the configuration of Prometheus",
	"# yaml-language-server":  "a comment for editors; packaging/dist checks that the schemas are installed",
	"lockkeeper_fence(":       "the layout of a table",
}

// first are the blocks that other pages need. They run before all pages.
var first = []string{"CGO_ENABLED=0 go install", "CREATE ROLE"}

// setRedis are the pages that set LOCKKEEPER_REDIS themselves.
var setRedis = []string{"docs/guides/flush.md", "docs/guides/flush-changes.md", "docs/guides/run.md", "docs/guides/schedule.md"}

// before has the commands that a reader has run before a block.
var before = map[string]string{
	// A copy of the source without git. Without cgo, Go has compiled most packages already.
	"go run ./cmd/":            "git clone --quiet https://github.com/lockkeeper/lockkeeper && cd lockkeeper && rm -rf .git && export CGO_ENABLED=0",
	"make test":                "export MAKEFLAGS=n", // .ci/run runs it: here, make only prints its commands
	"go mod edit ":             "cd $PAGE && { test -d lockkeeper || git clone --quiet https://github.com/lockkeeper/lockkeeper; } && mkdir jobs && cd jobs && go mod init example.com/jobs && export CGO_ENABLED=0",
	"lockkeeper doctor ":       "redis-cli CONFIG SET appendonly yes && lockkeeper flush migrate -f players.yaml", // otherwise doctor reports these problems
	"lockkeeper run outbox ":   "mkdir $PAGE/empty && cd $PAGE/empty && cp ../{chores,counters}.yaml .",
	"make build":               "cd $PAGE && rm -rf lockkeeper && git clone --quiet https://github.com/lockkeeper/lockkeeper && cp *.yaml *.env lockkeeper && cd lockkeeper && export ARGS='-platforms linux/amd64'",
	"sudo cp packaging":        "cd $PAGE/lockkeeper",
	"lockkeeper schedule ls":   "lockkeeper schedule trigger -f nightly.yaml report --wait", // last night
	"mark = r.register_script": "lockkeeper flush script >mark.lua",
}

// services are commands that run until a signal, and their output when they work.
var services = map[string]string{
	"lockkeeper schedule run ": "hello from ",
	"lockkeeper flush run ":    "epoch=",
	"lockkeeper watch ":        "nightly-report",
}

// prints has the output of other commands that have worked, if the page does not show it.
var prints = map[string]string{
	"go run ./cmd/lockkeeper demo":  "nothing was lost",
	"make test":                     "go test",
	"lockkeeper run outbox ":        "active",
	"lockkeeper run --wait 0 clean": "cleaning up",
	"sqlite3 blog.db 'SELECT":       "1003",
	"sqlite3 site.db 'SELECT":       "42",
	"psql -h ":                      "Ann",
	"go run .":                      "this process has the lock, with fence ",
}

// used are the keys of the tables that have fitted a text.
type used map[string]bool

// find returns the entry of a table for a text: that of the longest key that fits.
func (u used) find(table map[string]string, text string) (entry string, found bool) {
	for _, key := range slices.Backward(slices.Sorted(maps.Keys(table))) {
		if strings.HasPrefix(text, key) {
			u[key] = true
			return table[key], true
		}
	}
	return "", false
}

func keys(table map[string]string) []string { return slices.Collect(maps.Keys(table)) }

// A block is the text between two fences.
type block struct {
	page, language, text string
	heading              string // of its section
	file                 string // the file's name, if the text before the block has one
	after                string // the block directly before it, with nothing in between
}

var (
	fenced   = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")
	heading  = regexp.MustCompile(`(?m)^#+ (.*)$`)
	fileName = regexp.MustCompile("`([a-z]+\\.(?:yaml|env))`")
)

// blocksOf returns a page's fenced blocks, except Mermaid diagrams, which have nothing to run.
func blocksOf(t *testing.T, page string) (all []block) {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("..", page))
	require.NoError(t, err)
	text, end, section := string(data), 0, ""
	for _, at := range fenced.FindAllStringSubmatchIndex(text, -1) {
		b := block{page: page, language: text[at[2]:at[3]], text: text[at[4]:at[5]]}
		if b.language == "mermaid" {
			continue
		}
		between := strings.TrimSpace(text[end:at[0]])
		for _, match := range heading.FindAllStringSubmatch(between, -1) {
			section = match[1]
		}
		b.heading = section
		if between == "" {
			b.after = all[len(all)-1].text
		}
		paragraph := between[strings.LastIndex(between, "\n\n")+1:]
		if names := fileName.FindAllStringSubmatch(paragraph, -1); names != nil && (b.language == "yaml" || b.language == "ini") {
			b.file = names[len(names)-1][1]
		}
		all, end = append(all, b), at[1]
	}
	return all
}

// A reader follows a page, in a folder with the files that the pages show.
type reader struct {
	*testing.T
	*shell
	machine *machine
	used    used
	files   map[string]string
	waiting []func() // ends the processes that wait for a lock
}

// TestDocuments runs every command and program of README.md and the pages in docs unchanged, and compares
// the output with the page. TestFrameworks does that for its page. A subtest has a name such as guides-flush.
func TestDocuments(t *testing.T) {
	need(t, inClone, "hash make redis-cli psql sqlite3 systemd-analyze", "/usr/bin/python3 -c 'import redis'")
	// The machine of the test has no network, so the modules for the program and for make dist are downloaded first.
	(&user{t: t, dir: ".."}).run("go list -deps ./cmd/lockkeeper && go list -C packaging/tools -deps tool")
	_, page, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	if onOwnMachine(t, "^TestDocuments$/"+page) {
		return
	}
	pages := allPages(t)
	blocks, files := make(map[string][]block), make(map[string]string)
	for _, name := range pages {
		blocks[name] = blocksOf(t, name)
		for _, b := range blocks[name] {
			if b.file != "" {
				files[b.file] = b.text
			}
		}
	}
	files["nightly.env"] = files["players.env"]

	m, u := newMachine(t), make(used)
	r := newReader(t, m, u, files, "")
	for _, page := range slices.Sorted(maps.Keys(blocks)) {
		for _, b := range blocks[page] {
			if slices.ContainsFunc(first, func(key string) bool { return strings.HasPrefix(b.text, key) }) {
				r.try(b)
			}
		}
	}
	out := r.must("lockkeeper version && go version -m $(go env GOPATH)/bin/lockkeeper")
	assert.Contains(t, out, "CGO_ENABLED=0")
	assert.Contains(t, out, ", commit ")
	for _, page := range pages {
		t.Run(nameOf(page), func(t *testing.T) {
			if slices.Contains(taskPages, page) {
				followTasks(t, m, u, files, blocks[page])
				return
			}
			r := newReader(t, m, u, files, page)
			r.forgetJobs()
			for _, b := range blocks[page] {
				if !slices.ContainsFunc(first, func(key string) bool { return strings.HasPrefix(b.text, key) }) {
					r.try(b)
				}
			}
			r.stop()
		})
	}
	if page != "" {
		return // other pages use the other keys
	}
	for _, key := range slices.Concat(keys(notRun), keys(before), keys(services), keys(prints), slices.Collect(maps.Keys(tasks))) {
		if !u[key] {
			t.Errorf("no page has a text that begins with %q", key)
		}
	}
}

// allPages returns the paths of the README and of all pages in docs, except that of TestFrameworks.
func allPages(t *testing.T) []string {
	t.Helper()
	pages := []string{"README.md"}
	err := fs.WalkDir(os.DirFS(".."), "docs", func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".md") && path != frameworksPage {
			pages = append(pages, path)
		}
		return err
	})
	require.NoError(t, err, pages)
	require.GreaterOrEqual(t, len(pages), 15, pages)
	return pages
}

// nameOf returns the name of a page's subtest and folder. Pages in different folders can have the same file name.
func nameOf(page string) string {
	if strings.Count(page, "/") > 1 {
		page = strings.TrimPrefix(page, "docs/")
	}
	return strings.ReplaceAll(strings.TrimSuffix(page, ".md"), "/", "-")
}

func newReader(t *testing.T, m *machine, u used, files map[string]string, page string) *reader {
	t.Helper()
	m.redis.Do(t, "FLUSHALL")
	dir, env := filepath.Join(m.dir, "pages", nameOf(page)), m.env
	require.NoError(t, os.MkdirAll(dir, 0o755))
	for name, text := range files {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(m.as.Replace(text)), 0o600))
	}
	for _, name := range []string{"report.sh", "deploy.sh", "publish"} {
		m.script(filepath.Join(dir, name), "echo done")
	}
	err := os.WriteFile(filepath.Join(dir, "Makefile"), []byte("release:\n\techo released\n"), 0o600)
	require.NoError(t, err)
	if !slices.Contains(setRedis, page) {
		env = append(slices.Clip(env), m.as.Replace("LOCKKEEPER_REDIS=redis://redis.example.com:6379"))
	}
	r := &reader{T: t, shell: newShell(t, dir, append(slices.Clip(env), "PAGE="+dir)), machine: m, used: u, files: files}
	t.Cleanup(r.leave)
	return r
}

// forgetJobs drops the tables. Each reader begins with an empty Redis, so a job that the database remembers would halt.
func (r *reader) forgetJobs() {
	r.Helper()
	r.must("psql -h 127.0.0.1 -U lockkeeper game -c 'DROP TABLE IF EXISTS lockkeeper_fence, lockkeeper_taken, lockkeeper_parked, player'")
}

var (
	cronLine     = regexp.MustCompile(`(?m)^[\d*][\d*/,-]*(?: [\w*/,-]+){4} +(.*)\n`)
	otherHost    = regexp.MustCompile(`[a-z]+\.example\.com`)
	redisCommand = regexp.MustCompile(`^[A-Z]+\b[^=]*$`)
)

// try does what a block is for.
func (r *reader) try(b block) {
	r.Helper()
	r.Logf("%s: %.60q", b.page, b.text)
	if commands, ok := r.used.find(before, b.text); ok {
		r.must(r.machine.as.Replace(commands))
	}
	text := r.machine.as.Replace(b.text)
	if host := otherHost.FindString(text); host != "" && os.Getenv(isOwnMachine) == "" {
		r.Fatalf("%s names %s: machine_test.go needs a server that stands for it", b.page, host)
	}
	switch cron := cronLine.FindStringSubmatch(text); {
	case b.file != "" && strings.HasPrefix(text, "schedule: "): // no command of the page may name it
		r.must("lockkeeper schedule check -f $PAGE/" + b.file)
	case b.file != "": // the file exists already
	case b.language == "sh":
		for _, statement := range statements(text) {
			r.statement(statement)
		}
	case strings.HasPrefix(text, "$ "):
		command, want, _ := strings.Cut(text[2:], "\n")
		r.console(command, want)
	case b.language == "go":
		r.goProgram(text)
	case b.language == "python":
		r.write("page.py", "import os, redis\nr = redis.from_url(os.environ['LOCKKEEPER_REDIS'])\n"+text)
		r.must("/usr/bin/python3 page.py && lockkeeper flush drain -f players.yaml")
	case b.language == "yaml":
		r.mapping(text)
	case b.language == "ini":
		r.unit(text)
	case cron != nil: // cron runs a command with almost no environment
		r.write("crontab", cronLine.ReplaceAllString(text, ""))
		r.write("job", cron[1])
		r.must("env -i $(cat crontab) /bin/sh ./job")
	case strings.HasPrefix(text, "{"):
		r.json(text)
	case b.after != "":
		command := statements(r.machine.as.Replace(b.after))[0]
		r.until(command+" prints\n"+text, func() bool { return shows(r.must(command), text) })
	default:
		if _, ok := r.used.find(notRun, text); ok {
			return
		}
		if b.language == "sql" {
			r.write("page.sql", text)
			r.must("psql -h 127.0.0.1 -U lockkeeper -v ON_ERROR_STOP=1 -f page.sql postgres")
			return
		}
		if !redisCommand.MatchString(strings.SplitN(text, "\n", 2)[0]) {
			r.Errorf("%s has a block that this test does not understand. Name its language after the fence, or add it to notRun:\n%s", b.page, b.text)
			return
		}
		r.write("page.redis", text)
		if out := r.must("redis-cli <page.redis"); regexp.MustCompile(`\b(ERR|WRONG|EXECABORT)`).MatchString(out) {
			r.Errorf("%s%s", text, out)
		}
	}
}

func (r *reader) write(name, text string) {
	r.Helper()
	if err := os.WriteFile(filepath.Join(strings.TrimSpace(r.must("pwd")), name), []byte(text), 0o600); err != nil {
		r.Fatal(err)
	}
}

var inContainer = regexp.MustCompile(`^(?:docker run|kubectl exec) .* /?lockkeeper ([a-z].*)`)

// statement runs a statement of a shell.
func (r *reader) statement(text string) {
	r.Helper()
	if _, ok := r.used.find(notRun, text); ok {
		if call := inContainer.FindStringSubmatch(strings.ReplaceAll(text, "\\\n", "")); call != nil {
			r.must("lockkeeper " + call[1] + " --help") // at least the flags are right
		}
		return
	}
	if works, ok := r.used.find(services, text); ok {
		r.serve(text, works, 2) // as if on two machines
		return
	}
	want, _ := r.used.find(prints, text)
	if out := r.must(text); !strings.Contains(out, want) {
		r.Errorf("%s\nprints\n%s\nwithout %q", text, out, want)
	}
}

// statements splits the text of a shell into statements.
func statements(text string) (all []string) {
	statement := ""
	for line := range strings.Lines(text) {
		statement += line
		if strings.TrimSpace(statement) != "" && !strings.HasSuffix(line, "\\\n") && exec.Command("bash", "-n", "-c", statement).Run() == nil {
			all, statement = append(all, statement), ""
		}
	}
	if strings.TrimSpace(statement) != "" {
		all = append(all, statement) // bash reports the error
	}
	return all
}

// console runs a command, and compares its output.
func (r *reader) console(command, want string) {
	r.Helper()
	if strings.HasPrefix(command, "lockkeeper ls") || strings.HasPrefix(command, "lockkeeper watch") {
		r.holdLocks()
	}
	works, ok := r.used.find(services, command)
	if !ok {
		if out := r.must(command); !shows(out, want) {
			r.Errorf("%s prints\n%s\nbut the page shows\n%s", command, out, want)
		}
		return
	}
	r.serve(command, works, 1)
	// The page shows how a dead process loses its lock, and then an outage.
	r.machine.redis.Do(r, "PEXPIRE", "lockkeeper:nightly-report", "10000")
	lines := slices.Collect(strings.Lines(want))
	r.printed(command, lines[0])
	r.leave()
	r.machine.redis.Kill()
	defer r.machine.redis.Restart()
	r.printed(command, want)
	r.stop()
}

// printed waits until the last service has printed the text of the page.
func (r *reader) printed(command, want string) {
	r.Helper()
	file := r.services[len(r.services)-1].file
	defer func() {
		if r.Failed() {
			r.Logf("%s has printed\n%s", command, output(file))
		}
	}()
	r.until(command+" prints\n"+want, func() bool { return shows(output(file), want) })
}

// changing are the parts that differ from one run to the next, with a word for each.
var changing = []struct {
	pattern *regexp.Regexp
	word    string
}{
	{regexp.MustCompile(` --redis redis://[\w.:]+`), ""}, // the pages use the default Redis
	{regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:]+Z|(Mon|Tue|Wed|Thu|Fri|Sat|Sun) \d+ [A-Z][a-z]+ (\d{4} )?[\d:]+( [A-Z]+)?`), "TIME"},
	{regexp.MustCompile(`\b\d{16}\b`), "FENCE"},
	{regexp.MustCompile(`\b(\d+(\.\d+)?(ms|d|h|m|s))+\b`), "DURATION"},
	{regexp.MustCompile(`\b(db|[a-z0-9]+(\.[a-z0-9]+)+):\d+\b`), "ADDRESS"},
	{regexp.MustCompile(`[ \t]+`), " "},
	// The watcher may look in the moment before the next holder has the lock. Then it reports both
	// events in turn.
	{regexp.MustCompile(`(did not renew it)\nTIME \S+ was acquired by (\S+ \(fence FENCE\))`), "$1; $2 now holds it"},
}

// shows reports whether an output has all lines of a page, in their order, except for the changing parts.
func shows(output, page string) bool {
	for _, c := range changing {
		output, page = c.pattern.ReplaceAllString(output, c.word), c.pattern.ReplaceAllString(page, c.word)
	}
	for line := range strings.Lines(page) {
		_, after, found := strings.Cut("\n"+output, "\n"+strings.TrimRight(line, " \n"))
		if !found {
			return false
		}
		output = after
	}
	return true
}

// holdLocks makes the locks of docs/operations/locks.md. Their holders are dead, so that the locks stay
// unchanged; the waiting processes are alive.
func (r *reader) holdLocks() {
	r.Helper()
	r.leave()
	server := r.machine.redis
	server.Do(r, "FLUSHALL")
	server.Do(r, "SET", "lockkeeper:nightly-report", "lk1:VALUVTOAQMDLT.MSBMHBNS3DU4FZKXHVMCHULOVM:1797487834173525:1797487706000000:web-2/77", "PX", "600000")
	server.Do(r, "SET", "lockkeeper:orders:7", "lk1:VALUVTOAQMDLT.MSBMHBNS3DU4FZKXHVMCHULOVN:1797487982472184:1797487982472184:web-1/12", "PX", "600000")
	server.Do(r, "ZADD", "invoice", "1797488082000", "token", "1797488082000", "__write__")
	server.Do(r, "HSET", "order:7", "51355f03-7a1c-4d0e-9b6a-0c2f4e8d1a77:57", "1")
	server.Do(r, "SET", "job-lock:default:report", "ADDED:2026-12-17T06:08:26.000Z@web-3")
	for _, key := range []string{"invoice", "order:7", "job-lock:default:report"} {
		server.Do(r, "PEXPIRE", key, "600000")
	}
	server.Do(r, "SET", "lock:job", "token")
	for i, label := range []string{"web-3/9", "web-4/31"} {
		rdb := redis.NewClient(&redis.Options{Addr: server.Addr()})
		locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{Label: label})
		if err != nil {
			r.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			_, _ = locks.Mutex("nightly-report").Acquire(ctx) // until the page ends
		}()
		r.waiting = append(r.waiting, func() {
			cancel()
			<-ended
			_ = locks.Close(ctx) // the server has forgotten the lock
			_ = rdb.Close()
		})
		r.until(label+" waits", func() bool {
			q, err := locks.Queue(ctx, "nightly-report", 0)
			return err == nil && q.Length == i+1
		})
	}
}

// leave ends the processes that holdLocks has started.
func (r *reader) leave() {
	for _, end := range r.waiting {
		end()
	}
	r.waiting = nil
}

// goProgram runs a whole program. TestCodeInDocumentsIsCompiled compiles the parts of programs.
func (r *reader) goProgram(text string) {
	r.Helper()
	if !strings.HasPrefix(text, "package main\n") {
		return
	}
	r.write("main.go", text)
	r.statement("go run .")
}

// mapping checks a part of a flush file: a new mapping, or more settings of an existing one.
func (r *reader) mapping(text string) {
	r.Helper()
	file := r.files["players.yaml"]
	keys, more, _ := strings.Cut(text, "\n")
	if before, after, found := strings.Cut(file, keys+"\n"); found {
		for line := range strings.Lines(more) {
			if !strings.Contains(after, line) {
				after = line + after
			}
		}
		file = before + keys + "\n" + after
	} else {
		file += text
	}
	r.write("more.yaml", file)
	r.must("lockkeeper flush check -f more.yaml")
}

// unit makes systemd read a page's settings for the unit of a schedule.
func (r *reader) unit(text string) {
	r.Helper()
	folder := r.machine.as.Replace("/etc/systemd/system")
	settings := folder + "/lockkeeper-schedule@nightly.service.d"
	r.must("mkdir -p " + settings)
	if err := os.WriteFile(settings+"/override.conf", []byte(text), 0o600); err != nil {
		r.Fatal(err)
	}
	out, code := r.do("SYSTEMD_UNIT_PATH=" + folder + ": systemd-analyze verify --man=no lockkeeper-schedule@nightly.service")
	missing := os.Getenv(isOwnMachine) == "" && strings.Contains(out, "lockkeeper is not executable") // it is in another folder
	if code != 0 && !missing || strings.Contains(out, "override.conf") {
		r.Errorf("%s%s", text, out)
	}
}

// json checks that the doctor prints the fields that a page shows.
func (r *reader) json(text string) {
	r.Helper()
	out, _ := r.do("lockkeeper doctor --json") // the exit code only says whether there is a problem
	var page, got map[string]any
	if err := json.Unmarshal([]byte(text), &page); err != nil {
		r.Errorf("%v in %s", err, text)
	}
	if err := json.Unmarshal([]byte(out), &got); err != nil {
		r.Errorf("%v in %s", err, out)
	}
	for field := range page {
		if got[field] == nil {
			r.Errorf("lockkeeper doctor --json has no %s:\n%s", field, out)
		}
	}
}
