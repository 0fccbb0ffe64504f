package config

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

var update = flag.Bool("update", false, "write the golden files")

func TestParseReadsFullConfig(t *testing.T) {
	data, err := os.ReadFile("testdata/good/full.yaml")
	require.NoError(t, err)

	got, err := Parse(data, "full.yaml")
	require.NoError(t, err)

	want := &File{
		Name: "full.yaml", Job: "players", Database: "sqlite:players.db",
		Interval: 250 * time.Millisecond, TTL: 90 * time.Second, Batch: 1000, MaxParked: 0.025,
		Mappings: []flush.Mapping{
			{
				Keys: "player:{id}", Source: flush.Hashes, Table: "player", Create: true, Missing: flush.Delete,
				Scan: time.Minute, ScanDeletes: 0.05,
				Key: []flush.Column{{Name: "id", Type: flush.Int64}},
				Columns: []flush.Column{
					{Name: "zeta", Type: flush.Text},
					{Name: "alpha", Type: flush.Int64, Field: "points", Required: true},
					{Name: "mid", Type: flush.JSON, Nulls: []string{"", "null", "0"}},
					{Name: "price", Type: flush.Decimal(12, 2), Round: true, Default: new("1.50"), Empty: flush.EmptyNull},
					{Name: "cost", Type: flush.Decimal(38, 0), Empty: flush.EmptyValue},
					{Name: "note", Type: flush.Text, Replace: true, Empty: flush.EmptyPark, Default: new("")},
					{Name: "tag", Type: flush.Text, Default: new("007")},
					{Name: "seen", Type: "timestamp(ms)"},
					{Name: "when", Type: flush.Timestamp, Field: "at"},
				},
			},
			{
				Keys: "visit:{day}:{user*}", Absent: flush.AbsentNull, Table: "visit",
				Key: []flush.Column{{Name: "user_id", Type: flush.Text, Field: "user"}, {Name: "day", Type: flush.Date}},
				Columns: []flush.Column{
					{Name: "n", Type: flush.Uint64}, {Name: "ratio", Type: flush.Float64},
					{Name: "ok", Type: flush.Bool}, {Name: "raw", Type: flush.Bytes},
				},
			},
			{
				Keys: "tags:{id}", Source: flush.Sets, Table: "tag", Limit: 500,
				Key:     []flush.Column{{Name: "id", Type: flush.UUID}},
				Columns: []flush.Column{{Name: "member", Type: flush.Text}},
			},
			{
				Keys: "log:{id}", Source: flush.Streams, Table: "log",
				Key:     []flush.Column{{Name: "id", Type: flush.Text}},
				Columns: []flush.Column{{Name: "entry", Type: flush.Text, Field: "id"}},
			},
			{
				Keys: "doc:{id}", Source: flush.Documents, Table: "doc",
				Key:     []flush.Column{{Name: "id", Type: flush.Text}},
				Columns: []flush.Column{{Name: "city", Type: flush.Text, Field: "address.city"}},
			},
		},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestParseAppliesDefaults(t *testing.T) {
	data, err := os.ReadFile("testdata/good/short.yaml")
	require.NoError(t, err)

	for name, text := range map[string]string{
		"with final newline":    string(data),
		"without final newline": strings.TrimSuffix(string(data), "\n"),
	} {
		t.Run(name, func(t *testing.T) {
			file, err := Parse([]byte(text), "short.yaml")

			require.NoError(t, err)
			assert.Equal(t, file.Interval, time.Second)
			assert.Equal(t, file.TTL, lockkeeper.DefaultTTL)
			assert.Equal(t, file.Batch, 0)
			assert.Equal(t, file.Database, "")
			assert.Equal(t, file.MaxParked, 0.05)
			assert.False(t, file.Mappings[0].Create, "create must be off by default")

			cfg := file.Flush()
			assert.Equal(t, cfg.Job, "j")
			assert.Equal(t, cfg.Batch, 0)
			assert.Equal(t, cfg.Interval, time.Second)
			assert.Equal(t, cfg.MaxParked, 0.05)
			assert.Len(t, cfg.Mappings, 1)
		})
	}
}

func TestParseReportsErrors(t *testing.T) {
	const minFiles = 12
	testGoldenErrors(t, "testdata/bad", minFiles, func(data []byte, name string) error {
		_, err := Parse(data, name)
		return err
	})
}

// testGoldenErrors compares the errors for each YAML file in a folder with the file's .want counterpart.
func testGoldenErrors(t *testing.T, dir string, minFiles int, parse func(data []byte, name string) error) {
	t.Helper()
	files, err := filepath.Glob(dir + "/*.yaml")
	require.NoError(t, err)
	require.GreaterOrEqual(t, len(files), minFiles)

	for _, file := range files {
		name := filepath.Base(file)
		t.Run(name, func(t *testing.T) {
			data, err := os.ReadFile(file)
			require.NoError(t, err)

			err = parse(data, name)

			requireErrorList(t, err)
			got := err.Error() + "\n"
			assert.NotContains(t, got, "secret", "errors must not reveal passwords")

			golden := strings.TrimSuffix(file, ".yaml") + ".want"
			if *update {
				require.NoError(t, os.WriteFile(golden, []byte(got), 0o600))
			}
			want, err := os.ReadFile(golden)
			require.NoError(t, err)
			assert.Equal(t, got, string(want))
		})
	}
}

// A parser with quadratic memory use would need gigabytes for these files.
func TestParseBoundsMemoryUse(t *testing.T) {
	testcost.Bulk(t)
	const size = 64 << 10
	const maxErrorBytes, maxAllocatedMiB = 200_000, 150
	repeat := func(before, part string) string { return before + strings.Repeat(part, size/len(part)) }
	for name, text := range map[string]string{
		"lists":                  repeat("", "["),
		"objects":                repeat("", "{a: "),
		"dashes":                 repeat("", "- "),
		"both":                   repeat("", "a: ["),
		"questions":              repeat("", "? "),
		"quotes":                 repeat("", "\""),
		"anchors":                repeat("", "&a "),
		"aliases":                repeat("- &a b\n", "- *a\n"),
		"aliases that multiply":  "a: &a [x]\n" + repeat("", "b: &a [*a, *a, *a, *a]\n"),
		"keys":                   repeat("", "a:\n"),
		"a long key":             repeat("", "k") + ": x",
		"a long key with a list": strings.Repeat("k", size/2) + ":\n" + strings.Repeat("- \n", size/6),
		"empty lines in a text":  repeat("a: |\n  x", "\n"),
		"comments":               repeat("", "#\n"),
		"commas":                 "mappings: [" + repeat("", "a,") + "]",
	} {
		t.Run(name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, err := Parse([]byte(text), "large.yaml")
			message := fmt.Sprint(err)
			runtime.ReadMemStats(&after)

			assert.Error(t, err)
			assert.LessOrEqual(t, len(message), maxErrorBytes)
			assert.LessOrEqual(t, (after.TotalAlloc-before.TotalAlloc)>>20, maxAllocatedMiB)
		})
	}
}

func TestParseLimitsNesting(t *testing.T) {
	deep := func(levels int) string { return "a: " + strings.Repeat("[", levels-1) + strings.Repeat("]", levels-1) }

	_, err := Parse([]byte(deep(maxDepth)), "x")
	require.Error(t, err)
	assert.NotContains(t, err.Error(), "levels")

	_, err = Parse([]byte(deep(maxDepth+2)), "x")
	assert.ErrorContains(t, err, "x:1:")
	assert.ErrorContains(t, err, "more than 20 levels")
}

func TestIsSchedule(t *testing.T) {
	for text, want := range map[string]bool{
		"schedule: nightly\njobs: []\n": true,
		"jobs:\n  - cron: * * *\n":      true,
		"# nightly\nschedule : x":       true,
		"job: players\nmappings: []\n":  false,
		"jobs: players\nmappings: []\n": false,
		"":                              false,
		"job: players\ncolumns:\n  jobs: text\n  schedule: text\n": false,
	} {
		assert.Equal(t, IsSchedule([]byte(text)), want, text)
	}
}

func TestFileTypeDoesNotDependOnStyle(t *testing.T) {
	for _, tt := range []struct {
		name, text              string
		wantSchedule, wantFlush bool
	}{
		{name: "flow schedule", text: "{schedule: shop, jobs: []}", wantSchedule: true},
		{name: "compact JSON", text: `{"jobs":[],"schedule":"shop"}`, wantSchedule: true},
		{name: "JSON with tabs", text: "{\n\t\"schedule\": \"shop\",\n\t\"jobs\": []\n}\n", wantSchedule: true},
		{name: "indented document", text: "---\n  schedule: shop\n  jobs: []\n", wantSchedule: true},
		{name: "nested mappings", text: "{jobs: [{env: {mappings: x}}]}", wantSchedule: true},
		{name: "flow flush file", text: "{job: a, mappings: []}", wantFlush: true},
		{name: "nested jobs", text: `{"mappings": [{"columns": {"jobs": "text", "schedule": "text"}}]}`, wantFlush: true},
		{name: "keys of both", text: "{jobs: a, mappings: []}"},
		{name: "list", text: "[schedule, jobs]"},
		{name: "syntax error", text: "{schedule: [}"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			assert.Equal(t, IsSchedule([]byte(tt.text)), tt.wantSchedule)
			assert.Equal(t, isFlush([]byte(tt.text)), tt.wantFlush)
		})
	}
}

func TestShareParsesPercentages(t *testing.T) {
	for text, want := range map[string]float64{
		"5%": 0.05, "0%": 0, "100%": 1, "0.1%": 0.001, "2.5%": 0.025, "1e1%": 0.1,
	} {
		got, err := Share(text)
		assert.NoError(t, err, text)
		assert.Equal(t, got, want, text)
	}

	for _, text := range []string{"", "5", "%", "-1%", "100.1%", "NaN%", "Inf%", "5 %", "5%%", "five%"} {
		got, err := Share(text)
		assert.Error(t, err, text)
		assert.Equal(t, got, 0, text)
	}
}

// addFiles seeds the fuzzer with the files that match a pattern.
func addFiles(f *testing.F, pattern string) {
	f.Helper()
	files, err := filepath.Glob(pattern)
	require.NoError(f, err)

	for _, file := range files {
		data, err := os.ReadFile(file)
		require.NoError(f, err)
		f.Add(data)
	}
}

// Parse never panics, every error has a position, and flush.New accepts every file that Parse does.
func FuzzParse(f *testing.F) {
	addFiles(f, "testdata/*/*.yaml")
	f.Fuzz(func(t *testing.T, data []byte) {
		file, err := Parse(data, "fuzz.yaml")
		if err != nil {
			assertPositions(t, err)
			return
		}

		_, err = flush.New(stub{}, stub{}, file.Flush())
		assert.NoError(t, err)
		assert.Greater(t, file.Interval, 0)
		assert.GreaterOrEqual(t, file.Batch, 0)
		assert.Greater(t, file.TTL, 0)
	})
}

// requireErrorList checks that err is a non-empty *Errors, and returns it.
func requireErrorList(t *testing.T, err error) *Errors {
	t.Helper()
	var errs *Errors
	require.True(t, errors.As(err, &errs), "the error must be an *Errors", err)
	require.NotEqual(t, len(errs.List), 0)
	return errs
}

// assertPositions checks that every error in err has a line, a column and a message.
func assertPositions(t *testing.T, err error) {
	t.Helper()
	for _, e := range requireErrorList(t, err).List {
		assert.GreaterOrEqual(t, e.Line, 1, e)
		assert.GreaterOrEqual(t, e.Column, 1, e)
		assert.NotEqual(t, e.Message, "")
	}
}
