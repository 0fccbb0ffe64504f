package config

import (
	"errors"
	"flag"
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

func TestGood(t *testing.T) {
	data, err := os.ReadFile("testdata/good/full.yaml")
	require.NoError(t, err)
	got, err := Parse(data, "full.yaml")
	require.NoError(t, err)
	text := func(s string) *string { return &s }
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
					{Name: "price", Type: flush.Decimal(12, 2), Round: true, Default: text("1.50"), Empty: flush.EmptyNull},
					{Name: "cost", Type: flush.Decimal(38, 0), Empty: flush.EmptyValue},
					{Name: "note", Type: flush.Text, Replace: true, Empty: flush.EmptyPark, Default: text("")},
					{Name: "tag", Type: flush.Text, Default: text("007")},
					{Name: "seen", Type: "timestamp(ms)"},
					{Name: "when", Type: flush.Timestamp, Field: "at"},
				},
			},
			{
				Keys: "visit:{day}:{user*}", Table: "visit",
				Key: []flush.Column{{Name: "user_id", Type: flush.Text, Field: "user"}, {Name: "day", Type: flush.Date}},
				Columns: []flush.Column{
					{Name: "n", Type: flush.Uint64}, {Name: "ratio", Type: flush.Float64},
					{Name: "ok", Type: flush.Bool}, {Name: "raw", Type: flush.Bytes},
				},
			},
			{
				Keys: "tags:{id}", Source: flush.Sets, Table: "tag", Limit: 500,
				Key: []flush.Column{{Name: "id", Type: flush.UUID}}, Columns: []flush.Column{{Name: "member", Type: flush.Text}},
			},
			{
				Keys: "log:{id}", Source: flush.Streams, Table: "log",
				Key: []flush.Column{{Name: "id", Type: flush.Text}}, Columns: []flush.Column{{Name: "entry", Type: flush.Text, Field: "id"}},
			},
			{
				Keys: "doc:{id}", Source: flush.Documents, Table: "doc",
				Key: []flush.Column{{Name: "id", Type: flush.Text}}, Columns: []flush.Column{{Name: "city", Type: flush.Text, Field: "address.city"}},
			},
		},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestDefaults(t *testing.T) {
	data, err := os.ReadFile("testdata/good/short.yaml")
	require.NoError(t, err)
	for _, text := range []string{string(data), strings.TrimSuffix(string(data), "\n")} {
		f, err := Parse([]byte(text), "short.yaml")
		require.NoError(t, err, text)
		assert.Equal(t, f.Interval, time.Second, text)
		assert.Equal(t, f.TTL, lockkeeper.DefaultTTL, text)
		assert.Equal(t, f.Batch, 0, text)
		assert.Equal(t, f.Database, "", text)
		assert.Equal(t, f.MaxParked, 0.05, text)
		assert.False(t, f.Mappings[0].Create, text)
		c := f.Flush()
		assert.Equal(t, c.Job, "j", text)
		assert.Equal(t, c.Batch, 0, text)
		assert.Equal(t, c.Interval, time.Second, text)
		assert.Equal(t, c.MaxParked, 0.05, text)
		assert.Len(t, c.Mappings, 1, text)
	}
}

func TestBad(t *testing.T) {
	testBad(t, "testdata/bad", 12, func(data []byte, name string) error {
		_, err := Parse(data, name)
		return err
	})
}

// testBad compares what is wrong with the files of a folder, of which there are some.
func testBad(t *testing.T, folder string, some int, parse func(data []byte, name string) error) {
	t.Helper()
	files, err := filepath.Glob(folder + "/*.yaml")
	require.NoError(t, err)
	require.GreaterOrEqual(t, len(files), some)
	for _, file := range files {
		name := filepath.Base(file)
		t.Run(name, func(t *testing.T) {
			data, err := os.ReadFile(file)
			require.NoError(t, err)
			err = parse(data, name)
			var errs *Errors
			require.True(t, errors.As(err, &errs), err)
			require.NotEqual(t, len(errs.List), 0, err)
			got := err.Error() + "\n"
			assert.NotContains(t, got, "secret", "a password is told")
			golden := strings.TrimSuffix(file, ".yaml") + ".want"
			if *update {
				require.NoError(t, os.WriteFile(golden, []byte(got), 0o600))
			}
			want, err := os.ReadFile(golden)
			require.NoError(t, err)
			assert.Equal(t, got, string(want), want)
		})
	}
}

// No file takes much more time and memory than others of its size. A parser that needs the square of it
// would need gigabytes here.
func TestLargeAndDeep(t *testing.T) {
	testcost.Bulk(t)
	const size = 64 << 10
	repeat := func(before, part string) string { return before + strings.Repeat(part, size/len(part)) }
	for name, text := range map[string]string{
		"lists": repeat("", "["), "objects": repeat("", "{a: "), "dashes": repeat("", "- "), "both": repeat("", "a: ["), "questions": repeat("", "? "),
		"quotes": repeat("", "\""), "anchors": repeat("", "&a "), "aliases": repeat("- &a b\n", "- *a\n"),
		"aliases that multiply": "a: &a [x]\n" + repeat("", "b: &a [*a, *a, *a, *a]\n"),
		"keys":                  repeat("", "a:\n"), "a long key": repeat("", "k") + ": x", "a long key with a list": strings.Repeat("k", size/2) + ":\n" + strings.Repeat("- \n", size/6),
		"empty lines in a text": repeat("a: |\n  x", "\n"), "comments": repeat("", "#\n"), "commas": "mappings: [" + repeat("", "a,") + "]",
	} {
		t.Run(name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			if _, err := Parse([]byte(text), "large.yaml"); err == nil {
				t.Error("accepted")
			} else if len(err.Error()) > 200_000 {
				t.Errorf("%d bytes are told", len(err.Error()))
			}
			runtime.ReadMemStats(&after)
			assert.LessOrEqual(t, (after.TotalAlloc-before.TotalAlloc)>>20, 150)
		})
	}
	deep := func(levels int) string { return "a: " + strings.Repeat("[", levels-1) + strings.Repeat("]", levels-1) }
	_, err := Parse([]byte(deep(maxDepth)), "x")
	require.Error(t, err, maxDepth)
	assert.NotContains(t, err.Error(), "levels", maxDepth)
	if _, err := Parse([]byte(deep(maxDepth+2)), "x"); err == nil || !strings.Contains(err.Error(), "x:1:") || !strings.Contains(err.Error(), "more than 20 levels") {
		t.Errorf("%d levels: %v", maxDepth+2, err)
	}
}

func TestIsSchedule(t *testing.T) {
	for text, want := range map[string]bool{
		"schedule: nightly\njobs: []\n": true, "jobs:\n  - cron: * * *\n": true, "# nightly\nschedule : x": true,
		"job: players\nmappings: []\n": false, "jobs: players\nmappings: []\n": false, "": false,
		"job: players\ncolumns:\n  jobs: text\n  schedule: text\n": false,
	} {
		assert.Equal(t, IsSchedule([]byte(text)), want, text)
	}
}

func TestShare(t *testing.T) {
	for text, want := range map[string]float64{"5%": 0.05, "0%": 0, "100%": 1, "0.1%": 0.001, "2.5%": 0.025, "1e1%": 0.1} {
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

// addFiles makes the files that fit a pattern the first that are tried.
func addFiles(f *testing.F, pattern string) {
	f.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil {
		f.Fatal(err)
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
}

// FuzzParse: no file makes it panic; an error always has its line and column; a file
// that is accepted makes an engine.
func FuzzParse(f *testing.F) {
	addFiles(f, "testdata/*/*.yaml")
	f.Fuzz(func(t *testing.T, data []byte) {
		file, err := Parse(data, "fuzz.yaml")
		if err == nil {
			_, err := flush.New(stub{}, stub{}, file.Flush())
			assert.NoError(t, err, "accepted, but")
			assert.Greater(t, file.Interval, 0)
			assert.GreaterOrEqual(t, file.Batch, 0)
			assert.Greater(t, file.TTL, 0)
			return
		}
		checkPlaces(t, err)
	})
}

// checkPlaces wants an error to have its lines and columns.
func checkPlaces(t *testing.T, err error) {
	t.Helper()
	var errs *Errors
	require.True(t, errors.As(err, &errs), err)
	require.NotEqual(t, len(errs.List), 0, err)
	for _, e := range errs.List {
		assert.GreaterOrEqual(t, e.Line, 1)
		assert.GreaterOrEqual(t, e.Column, 1)
		assert.NotEqual(t, e.Message, "")
	}
}
