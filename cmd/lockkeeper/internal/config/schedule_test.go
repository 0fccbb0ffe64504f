package config

import (
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func mustParseSchedule(t *testing.T, name string) *Schedule {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", "schedule", "good", name))
	require.NoError(t, err)
	s, err := ParseSchedule(data, name)
	require.NoError(t, err)
	return s
}

func TestParseScheduleReadsFullConfig(t *testing.T) {
	got := mustParseSchedule(t, "full.yaml")

	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	tokyo, err := time.LoadLocation("Asia/Tokyo")
	require.NoError(t, err)
	want := &Schedule{File: "full.yaml", Name: "nightly", TTL: 5 * time.Second, History: 30, Jobs: []Command{
		{
			Name: "report", When: schedule.Cron("30 2 * * MON-FRI", berlin), CatchUp: schedule.CatchUpNone,
			Timeout: 30 * time.Minute, MaxHold: time.Hour, MinHold: time.Minute, Jitter: 10 * time.Second,
			Args: []string{"/usr/bin/report", "--all", "007", "--all", ""},
			Env:  []string{"TO=boss", "N=010", "EMPTY="}, Dir: "/srv",
			Grace: time.Minute, Location: berlin,
		},
		{
			Name: "sync", When: schedule.Every(5 * time.Minute), Leader: true,
			Timeout: 4*time.Minute - 11*time.Second, MaxHold: 4 * time.Minute,
			Args: []string{"sh", "-c", "set -e\nrsync -a a/ b/\n"}, Grace: 10 * time.Second, Location: berlin,
		},
		{
			Name: "tokyo", When: schedule.Cron("@daily", tokyo),
			Timeout: time.Minute, MaxHold: 100 * time.Second, Retries: 3, RetryPause: time.Minute,
			Args: []string{"true"}, Grace: 10 * time.Second, Location: tokyo,
			OnFailure: []string{"mail", "-s", "no moon", "ann"},
			Ping:      &url.URL{Scheme: "https", Host: "hc-ping.com", Path: "/5bf66975"},
		},
	}}

	for i := range got.Jobs {
		got.Jobs[i].Detail = ""
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestParseScheduleAppliesDefaults(t *testing.T) {
	short := mustParseSchedule(t, "short.yaml")

	job := short.Jobs[0]
	assert.Equal(t, short.TTL, lockkeeper.DefaultTTL)
	assert.Equal(t, short.History, 100)
	assert.Equal(t, job.CatchUp, schedule.CatchUpOne)
	assert.False(t, job.Leader, "leader must be off by default")
	assert.Equal(t, job.Timeout, 0)
	assert.Equal(t, job.MaxHold, 0)
	assert.Equal(t, job.Grace, 10*time.Second)
}

// Hosts compare Detail to detect differing configs. It covers the whole command, but not the order of its variables.
func TestDetailIdentifiesCommand(t *testing.T) {
	detail := func(rest string) string {
		s, err := ParseSchedule([]byte("schedule: s\njobs: [{name: j, every: 1s, "+rest+"}]"), "x")
		require.NoError(t, err)
		return s.Jobs[0].Detail
	}

	assert.Equal(t, detail("run: [a, b]"), `["a" "b"] [] "" 10s`, "the format must match the first release")

	const base = "run: [a, b], env: {A: 1, B: 2}"
	assert.Equal(t, detail("env: {B: 2, A: 1}, run: [a, b]"), detail(base))
	for _, changed := range []string{
		"run: [a b], env: {A: 1, B: 2}", "run: [a, b], env: {A: 1}",
		base + ", dir: x", base + ", grace: 1s", base + ", on_failure: [x]", base + ", ping: http://x",
	} {
		assert.NotEqual(t, detail(changed), detail(base), changed)
	}
}

func TestParseScheduleReportsErrors(t *testing.T) {
	const minFiles = 10
	testGoldenErrors(t, "testdata/schedule/bad", minFiles, func(data []byte, name string) error {
		_, err := ParseSchedule(data, name)
		return err
	})
}

// ParseSchedule never panics, every error has a position, and every accepted job can run.
func FuzzParseSchedule(f *testing.F) {
	addFiles(f, "testdata/schedule/*/*.yaml")
	f.Fuzz(func(t *testing.T, data []byte) {
		s, err := ParseSchedule(data, "fuzz.yaml")
		if err != nil {
			assertPositions(t, err)
			return
		}

		for _, job := range s.Jobs {
			require.NotEqual(t, len(job.Args), 0, job)
			assert.NotEqual(t, job.Args[0], "", job)
			assert.NotEqual(t, job.When, nil, job)
			if job.MaxHold > 0 {
				assert.Greater(t, job.Timeout, 0, job)
				assert.Less(t, job.Timeout+job.Grace, job.MaxHold, job)
			}
		}
	})
}

func TestCatchUpDeadline(t *testing.T) {
	for _, tt := range []struct {
		value   string
		want    time.Duration
		wantErr string
	}{
		{value: "one"},
		{value: "2h", want: 2 * time.Hour},
		{value: "2", wantErr: "needs a unit"},
		{value: "true", wantErr: "use one, none or a deadline such as 2h"},
		{value: "0", wantErr: "use one, none or a deadline such as 2h"},
		{value: "[one]", wantErr: "use one, none or a deadline such as 2h"},
		{value: "2 hours", wantErr: "use one, none or a deadline such as 2h"},
		{value: "1d", wantErr: "24h"},
		{value: "0s", wantErr: "at least 1s"},
	} {
		t.Run(tt.value, func(t *testing.T) {
			text := "schedule: s\njobs: [{name: j, every: 24h, shell: x, catch_up: " + tt.value + "}]"

			s, err := ParseSchedule([]byte(text), "s.yaml")

			if tt.wantErr != "" {
				assert.ErrorContains(t, err, tt.wantErr)
				return
			}
			require.NoError(t, err)
			assert.Equal(t, s.Jobs[0].CatchUpWithin, tt.want)
		})
	}
}

func TestSemaphoreMistakes(t *testing.T) {
	for _, tt := range []struct{ name, semaphores, semaphore, want string }{
		{name: "none defined", semaphores: "{}", semaphore: "db", want: `as in "semaphores: {db: 2}"`},
		{name: "misspelled", semaphores: "{db: 1, api: 2}", semaphore: "bd", want: "or use api or db"},
		{name: "size in the job", semaphores: "{}", semaphore: "5", want: `as in "semaphores: {exports: 5}"`},
		{name: "list", semaphores: "[db]", semaphore: "db", want: "such as {exports: 2}, got a list"},
		{name: "no slots", semaphores: "{db: 0}", semaphore: "db", want: "from 1 to 10000"},
		{name: "invalid name", semaphores: "{my db: 1}", semaphore: "my db", want: "without whitespace"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			text := "schedule: s\nsemaphores: " + tt.semaphores + "\njobs: [{name: j, every: 1h, shell: x, semaphore: " + tt.semaphore + "}]"

			_, err := ParseSchedule([]byte(text), "s.yaml")

			assert.ErrorContains(t, err, tt.want)
		})
	}
}
