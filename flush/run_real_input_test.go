package flush_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	osexec "os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// The test uses at most maxPackages packages, and lists the files of the first packagesWithFiles.
const (
	maxPackages       = 250
	packagesWithFiles = 40
)

// A debianPackage is an installed package of this machine.
type debianPackage struct {
	name, version, arch, section, summary, description, depends string
	size                                                        int64
	essential                                                   bool
	files                                                       []string
}

// debianPackages lists the host's packages, as a source of real-world text.
func debianPackages(t *testing.T) []*debianPackage {
	t.Helper()
	if _, err := osexec.LookPath("dpkg-query"); err != nil {
		require.NotEqual(t, os.Getenv("CI"), "true", err)
		t.Skip("no dpkg-query, which lists the packages of Debian")
	}

	const end = "\x1e"
	const format = "${binary:Package}\x1f${Version}\x1f${Architecture}\x1f${Section}\x1f${Installed-Size}\x1f" +
		"${Essential}\x1f${Depends}\x1f${binary:Summary}\x1f${Description}" + end
	out, err := osexec.Command("dpkg-query", "-W", "-f", format).Output()
	require.NoError(t, err)
	var list []*debianPackage
	for record := range strings.SplitSeq(strings.TrimSuffix(string(out), end), end) {
		f := strings.Split(record, "\x1f")
		require.Len(t, f, 9, record)
		kib, _ := strconv.ParseInt(f[4], 10, 64) // a few have none
		list = append(list, &debianPackage{name: f[0], version: f[1], arch: f[2], section: f[3], size: kib * 1024,
			essential: f[5] == "yes", depends: f[6], summary: f[7], description: f[8]})
	}

	for len(list) >= 2*maxPackages { // every other one, because neighbours are alike
		for i := range len(list) / 2 {
			list[i] = list[2*i]
		}
		list = list[:len(list)/2]
	}
	list = list[:min(maxPackages, len(list))]

	for _, p := range list[:min(packagesWithFiles, len(list))] {
		out, err := osexec.Command("dpkg", "-L", p.name).Output()
		if err != nil {
			continue // it was removed meanwhile
		}
		scanner := bufio.NewScanner(bytes.NewReader(out))
		for scanner.Scan() && len(p.files) < 1000 {
			if line := scanner.Text(); len(line) > 0 && len([]rune(line)) <= 255 && !slices.Contains(p.files, line) {
				p.files = append(p.files, line)
			}
		}
	}

	if len(list) < 20 {
		t.Skip("optional: there are only ", len(list), " packages of Debian")
	}
	return list
}

func debianMappings() []flush.Mapping {
	name := func() []flush.Column { return []flush.Column{{Name: "name", Type: flush.Text}} }
	return []flush.Mapping{
		{Keys: "pkg:{name*}", Table: "package", Create: true, Key: name(), Columns: []flush.Column{
			{Name: "version", Type: flush.Text, Required: true}, {Name: "arch", Type: flush.Text},
			{Name: "section", Type: flush.Text, Empty: flush.EmptyNull},
			{Name: "bytes", Type: flush.Uint64}, {Name: "essential", Type: flush.Bool},
			{Name: "depends", Type: flush.Text},
			{Name: "summary", Type: flush.Text}, {Name: "description", Type: flush.Text},
			{Name: "raw", Field: "description", Type: flush.Bytes},
		}},
		{
			Keys: "files/{name*}", Table: "file", Create: true, Source: flush.Sets,
			Key: name(), Columns: flushtest.Columns("path text member"),
		},
		{
			Keys: "needs/{name*}", Table: "needs", Create: true, Source: flush.SortedSets,
			Key: name(), Columns: flushtest.Columns("what text member", "place float64 score"),
		},
		{
			Keys: "history/{shelf}", Table: "history", Create: true, Source: flush.Streams,
			Key: flushtest.Columns("shelf text"), Columns: flushtest.Columns("entry text id", "name text", "version text"),
		},
	}
}

// Several writers store the host's packages and their files, and then update and delete them concurrently.
func TestConcurrentWritesOfRealDataAreMirrored(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	list := flushtest.SampleIfShort(debianPackages(t))
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.StartWorker("a", env.NewSink(env.Database.Open(t)), func(cfg *flush.Config) { cfg.Batch = 200 })

		const writers = 4
		var all sync.WaitGroup
		for writer := range writers {
			all.Go(func() {
				d := &debianWriter{Env: env, ctx: t.Context(), writer: writer}
				for i := writer; i < len(list); i += writers {
					d.write(list[i])
				}
				for i := range list { // also those of the other writers, at the same time
					d.change(list[(i*37+writer)%len(list)], i)
				}
			})
		}
		all.Wait()

		env.WaitForStatus("everything is flushed", flushtest.IsFlushed)
		env.AssertDirtyAndParked(0, 0)
		assertPackagesMirrored(env, list)
	}, debianMappings()...)
}

type debianWriter struct {
	*flushtest.Env
	ctx    context.Context
	writer int
}

// try is like DoMarked, but safe to call from any goroutine.
func (d *debianWriter) try(key, command string, args ...string) {
	_, err := d.Producer.Do(d.ctx, key, command, args...)
	assert.NoError(d.T, err)
}

func (d *debianWriter) write(p *debianPackage) {
	d.try("pkg:"+p.name, "HSET", "version", p.version, "arch", p.arch, "section", p.section,
		"bytes", strconv.FormatInt(p.size, 10),
		"essential", strconv.FormatBool(p.essential), "depends", p.depends,
		"summary", p.summary, "description", p.description)
	if len(p.files) > 0 {
		d.try("files/"+p.name, "SADD", p.files...)
	}
	for i, need := range strings.Split(p.depends, ", ") {
		if need != "" && len([]rune(need)) <= 255 {
			d.try("needs/"+p.name, "ZADD", strconv.Itoa(i), need)
		}
	}
	d.try("history/"+p.name[:1], "XADD", "*", "name", p.name, "version", p.version)
}

// change updates or deletes a package. Several writers may do so at the same time.
func (d *debianWriter) change(p *debianPackage, i int) {
	switch (i + d.writer) % 9 {
	case 0:
		d.try("pkg:"+p.name, "DEL")
	case 1, 2:
		d.try("pkg:"+p.name, "HSET", "version", p.version+"+"+strconv.Itoa(d.writer))
	case 3:
		d.try("pkg:"+p.name, "HDEL", "summary")
	case 4:
		if len(p.files) > 0 {
			d.try("files/"+p.name, "SREM", p.files[:len(p.files)/2]...)
		}
	case 5:
		d.try("needs/"+p.name, "ZINCRBY", "0.1", "libc6 (>= 2.36)")
	case 6:
		d.try("needs/"+p.name, "DEL")
	case 7:
		d.try("files/"+p.name, "SADD", "/new/"+strconv.Itoa(d.writer))
	case 8:
		d.try("history/"+p.name[:1], "XADD", "*", "name", p.name, "version", strconv.Itoa(i))
	}
}

// assertPackagesMirrored compares all fields of all rows with the values on Redis.
func assertPackagesMirrored(env *flushtest.Env, list []*debianPackage) {
	env.T.Helper()
	var packages, files, needs, history []string
	ctx := env.T.Context()
	field := func(h map[string]string, name string) string {
		if v, ok := h[name]; ok && (v != "" || name != "section") {
			return v
		}
		return "-"
	}

	shelves := make(map[string]bool)
	for _, p := range list {
		shelves[p.name[:1]] = true
		h, err := env.Redis.HGetAll(ctx, "pkg:"+p.name).Result()
		require.NoError(env.T, err)
		members, err := env.Redis.SMembers(ctx, "files/"+p.name).Result()
		require.NoError(env.T, err)
		scores, err := env.Redis.ZRangeWithScores(ctx, "needs/"+p.name, 0, -1).Result()
		require.NoError(env.T, err)

		if len(h) > 0 && h["version"] != "" {
			essential := map[string]string{"true": "1", "false": "0", "": "-"}[h["essential"]]
			raw := "-"
			if d, ok := h["description"]; ok {
				raw = fmt.Sprintf("x%x", d)
			}
			packages = append(packages, strings.Join([]string{
				p.name, h["version"], field(h, "arch"), field(h, "section"), field(h, "bytes"),
				essential, field(h, "depends"), field(h, "summary"), field(h, "description"), raw,
			}, "|"))
		}
		for _, m := range members {
			files = append(files, p.name+"|"+m)
		}
		for _, z := range scores {
			needs = append(needs, fmt.Sprint(p.name, "|", z.Member, "|", strconv.FormatFloat(z.Score, 'g', -1, 64)))
		}
	}
	for shelf := range shelves {
		entries, err := env.Redis.XRange(ctx, "history/"+shelf, "-", "+").Result()
		require.NoError(env.T, err)
		for _, e := range entries {
			history = append(history, fmt.Sprint(shelf, "|", e.ID, "|", e.Values["name"], "|", e.Values["version"]))
		}
	}

	env.T.Logf("%d packages, %d files, %d needs, %d entries", len(packages), len(files), len(needs), len(history))
	const packageColumns = "name, version, arch, section, bytes, essential, depends, summary, description, raw"
	assertRowsInAnyOrder(env, "SELECT "+packageColumns+" FROM package", packages)
	assertRowsInAnyOrder(env, "SELECT name, path FROM file", files)
	assertRowsInAnyOrder(env, "SELECT name, what, place FROM needs", needs)
	assertRowsInAnyOrder(env, "SELECT shelf, entry, name, version FROM history", history)
}

// assertRowsInAnyOrder compares rows, with a | between the columns, in any order.
func assertRowsInAnyOrder(env *flushtest.Env, query string, want []string) {
	env.T.Helper()
	got := flushtest.QueryLines(env.T, env.DB, query, "|")
	slices.Sort(got)
	slices.Sort(want)

	assert.NotEqual(env.T, len(want), 0, "nothing is left to compare", query)
	for i := range max(len(got), len(want)) {
		if i >= len(got) || i >= len(want) || got[i] != want[i] {
			env.T.Errorf("%s: %d rows, want %d; the first that differs, %d:\ngot  %.500q\nwant %.500q",
				query, len(got), len(want), i,
				got[min(i, len(got)):min(i+1, len(got))], want[min(i, len(want)):min(i+1, len(want))])
			return
		}
	}
}
