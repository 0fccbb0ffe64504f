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

func goodSchedule(t *testing.T, name string) *Schedule {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", "schedule", "good", name))
	require.NoError(t, err)
	s, err := ParseSchedule(data, name)
	require.NoError(t, err)
	return s
}

func TestGoodSchedule(t *testing.T) {
	got := goodSchedule(t, "full.yaml")
	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	tokyo, err := time.LoadLocation("Asia/Tokyo")
	require.NoError(t, err)
	want := &Schedule{File: "full.yaml", Name: "nightly", TTL: 5 * time.Second, History: 30, Jobs: []Command{
		{
			Job: schedule.Job{
				Name: "report", When: schedule.Cron("30 2 * * MON-FRI", berlin), CatchUp: schedule.CatchUpNone,
				Timeout: 30 * time.Minute, MaxHold: time.Hour, MinHold: time.Minute, Jitter: 10 * time.Second,
			},
			Args: []string{"/usr/bin/report", "--all", "007", "--all", ""}, Env: []string{"TO=boss", "N=010", "EMPTY="}, Dir: "/srv",
			Grace: time.Minute, Location: berlin,
		},
		{
			Job:  schedule.Job{Name: "sync", When: schedule.Every(5 * time.Minute), Leader: true, Timeout: 4*time.Minute - 11*time.Second, MaxHold: 4 * time.Minute},
			Args: []string{"sh", "-c", "date\nrsync -a a/ b/\n"}, Grace: 10 * time.Second, Location: berlin,
		},
		{
			Job:  schedule.Job{Name: "tokyo", When: schedule.Cron("@daily", tokyo), Timeout: time.Minute, MaxHold: 100 * time.Second, Retries: 3, RetryPause: time.Minute},
			Args: []string{"true"}, Grace: 10 * time.Second, Location: tokyo,
			OnFailure: []string{"mail", "-s", "no moon", "ann"}, Ping: &url.URL{Scheme: "https", Host: "hc-ping.com", Path: "/5bf66975"},
		},
	}}
	for i := range got.Jobs {
		got.Jobs[i].Detail = ""
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	short := goodSchedule(t, "short.yaml")
	j := short.Jobs[0]
	assert.Equal(t, short.TTL, lockkeeper.DefaultTTL)
	assert.Equal(t, short.History, 100)
	assert.Equal(t, j.CatchUp, schedule.CatchUpOne)
	assert.False(t, j.Leader)
	assert.Equal(t, j.Timeout+j.MaxHold, 0)
	assert.Equal(t, j.Grace, 10*time.Second)
}

// What a command is belongs to what machines compare; in which order its variables stand does not.
func TestDetail(t *testing.T) {
	detail := func(rest string) string {
		s, err := ParseSchedule([]byte("schedule: s\njobs: [{name: j, every: 1s, "+rest+"}]"), "x")
		require.NoError(t, err)
		return s.Jobs[0].Detail
	}
	// as the first version has it
	got, want := detail("run: [a, b]"), `["a" "b"] [] "" 10s`
	assert.Equal(t, got, want)
	first := detail("run: [a, b], env: {A: 1, B: 2}")
	assert.Equal(t, detail("env: {B: 2, A: 1}, run: [a, b]"), first)
	for _, rest := range []string{"run: [a b], env: {A: 1, B: 2}", "run: [a, b], env: {A: 1}", "run: [a, b], env: {A: 1, B: 2}, dir: x", "run: [a, b], env: {A: 1, B: 2}, grace: 1s",
		"run: [a, b], env: {A: 1, B: 2}, on_failure: [x]", "run: [a, b], env: {A: 1, B: 2}, ping: http://x"} {
		if detail(rest) == first {
			t.Errorf("%s is the same as another command", rest)
		}
	}
}

func TestBadSchedule(t *testing.T) {
	testBad(t, "testdata/schedule/bad", 10, func(data []byte, name string) error {
		_, err := ParseSchedule(data, name)
		return err
	})
}

// FuzzParseSchedule: no file makes it panic; an error always has its place; a file that is accepted
// makes a scheduler, whose jobs have their command.
func FuzzParseSchedule(f *testing.F) {
	addFiles(f, "testdata/schedule/*/*.yaml")
	f.Fuzz(func(t *testing.T, data []byte) {
		s, err := ParseSchedule(data, "fuzz.yaml")
		if err == nil {
			for _, j := range s.Jobs {
				if len(j.Args) == 0 || j.Args[0] == "" || j.When == nil || j.MaxHold > 0 && (j.Timeout <= 0 || j.Timeout+j.Grace >= j.MaxHold) {
					t.Errorf("accepted: %+v", j)
				}
			}
			return
		}
		checkPlaces(t, err)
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
			s, err := ParseSchedule([]byte("schedule: s\njobs: [{name: j, every: 24h, shell: x, catch_up: "+tt.value+"}]"), "s.yaml")
			switch {
			case tt.wantErr != "":
				assert.ErrorContains(t, err, tt.wantErr)
			case err != nil:
				t.Fatal(err)
			case s.Jobs[0].CatchUpWithin != tt.want:
				t.Errorf("got %s, want %s", s.Jobs[0].CatchUpWithin, tt.want)
			}
		})
	}
}
