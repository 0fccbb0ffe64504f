package flushstate

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestPositionRoundTrip(t *testing.T) {
	for _, p := range []RedisPosition{{}, {Epoch: 3, At: 7}, {3, 1_800_000_000_000_000, 5, 6, "0123456789ab"}} {
		assert.Equal(t, ParsePosition(p.String()), p)
	}
}

// A failover may lose FailoverLoss and not three times as much, however often the job writes, and also after a long rest.
func TestFloorKeepsTheLastSeconds(t *testing.T) {
	window := FailoverLoss.Microseconds()
	for _, step := range []time.Duration{100 * time.Millisecond, 7 * time.Second, 29 * time.Second, 31 * time.Second, time.Hour} {
		history := []RedisPosition{{Epoch: 1, At: 1e15}}
		for n := range 2000 {
			last, pause := history[len(history)-1], step
			if n%700 == 0 {
				pause = 24 * time.Hour
			}
			history = append(history, last.Then(RedisPosition{Epoch: 1, At: last.At + pause.Microseconds()}))
			expected := history[len(history)-1]
			for i := len(history) - 2; i >= max(0, len(history)-1200); i-- {
				lost := expected.At - history[i+1].At
				if passes := (Server{}).HasLostOnlyLastWrites(history[i], expected); (passes && lost > 3*window) || (!passes && lost < window) {
					t.Fatalf("writes every %s: a loss of %d µs passes: %v", step, lost, passes)
				}
			}
		}
	}
}

func TestHasLostLastWrites(t *testing.T) {
	const now = 2000 * 1e6
	found, expected := RedisPosition{At: 1890 * 1e6}, RedisPosition{At: 1900 * 1e6, Stream: "aaaaaaaaaaaa"}
	const promoted, other = "master_replid2:aaaaaaaaaaaaffff\r\n", "master_replid2:0000000000000000\r\n"
	for info, want := range map[string]bool{
		"uptime_in_seconds:500\r\n" + promoted:                                true,
		"uptime_in_seconds:99\r\ntotal_net_repl_input_bytes:7\r\n" + promoted: true,
		"uptime_in_seconds:100\r\n" + promoted:                                false, // it may have started in the same second
		"uptime_in_seconds:500\r\n" + other:                                   false,
		"uptime_in_seconds:5\r\n":                                             false,
		"":                                                                    true, // only the size of the loss can decide
	} {
		assert.Equal(t, ParseServer(info, now).HasLostOnlyLastWrites(found, expected), want, info)
	}
}

func TestLocationsAdmit(t *testing.T) {
	home := Location{Name: "app", Server: "a", Instance: "a1", Address: "db/app", Lineage: "a"}
	staging := Location{Name: "app", Server: "s", Instance: "s1", Address: "db/app"}
	moved := Location{Name: "app", Server: "m", Instance: "m1", Address: "new/app", Lineage: "m"}
	promoted := Location{Name: "app", Server: "b", Instance: "b1", Address: "replica/app", Lineage: "b", Ancestors: []string{"a"}}
	rejoined := home
	rejoined.Instance, rejoined.Ancestors = "a2", []string{"b"}
	diskCopy := Location{Name: "app", Server: "a", Instance: "a7", Address: "larger/app", Lineage: "a"}
	restarted := Location{Name: "app", Server: "a", Instance: "a2", Address: "db/app", Lineage: "a"}
	now := time.Unix(7, 0)
	named := Locations{}.WithCurrent(Location{Name: "app", ID: "5", Server: "a", Instance: "a1", Address: "db/app"}, false, now)
	known := Locations{}.WithCurrent(home, false, now)
	for name, c := range map[string]struct {
		all  Locations
		at   Location
		want bool
	}{
		"a job of a release":          {Locations{}, moved, true},
		"a restart behind a pooler":   {known, Location{Name: "app", Server: "a", Instance: "a2", Address: "pooler/app"}, true},
		"a restore at one address":    {known, staging, true},
		"that has failed a test":      {known.WithCopy(staging), staging, false},
		"and has passed a later one":  {known.WithCopy(staging).WithOther(staging), staging, true},
		"a promoted replica":          {known, promoted, true},
		"the former primary":          {known.WithCurrent(promoted, false, now), home, false},
		"after it has followed":       {known.WithCurrent(promoted, false, now), rejoined, true},
		"a dump on another server":    {known, moved, false},
		"a dump on the same server":   {known, Location{Name: "staging", Server: "a", Instance: "a1", Address: "db/staging"}, false},
		"the old one after a move":    {known.WithCurrent(moved, true, now), home, false},
		"the original of a disk copy": {known.WithCurrent(diskCopy, true, now), restarted, false},
		"by another address":          {known.WithCurrent(diskCopy, true, now), Location{Name: "app", Server: "a", Instance: "a2", Address: "10.0.0.1/app"}, false},
		"the copy after a restart":    {known.WithCurrent(diskCopy, true, now), Location{Name: "app", Server: "a", Instance: "a8", Address: "larger/app"}, true},
		"a new name":                  {named, Location{Name: "shop", ID: "5", Server: "a", Instance: "a1", Address: "db/shop"}, true},
		"a new name and a restart":    {named, Location{Name: "shop", ID: "5", Server: "a", Instance: "a2", Address: "db/shop"}, true},
		"a template's copy":           {named, Location{Name: "shop", ID: "6", Server: "a", Instance: "a1", Address: "db/shop"}, false},
		"a renamed clone":             {named, Location{Name: "staging", ID: "5", Server: "a", Instance: "a9", Address: "clone/staging"}, false},
		"a flag that stays":           {known.WithCurrent(Location{Name: "app", Server: "a", Instance: "a2", Address: "db/app"}, true, now), home, true},
	} {
		assert.Equal(t, c.all.Admits(c.at), c.want, name)
	}
}

func TestIsOldCopy(t *testing.T) {
	at := func(d time.Duration) RedisPosition { return RedisPosition{At: (1000*time.Hour + d).Microseconds()} }
	for name, c := range map[string]struct {
		behind  time.Duration
		lacking int64
		want    bool
	}{
		"a replica of a busy job":  {20 * time.Second, 500, false},
		"a replica of an idle job": {time.Hour, 1, false},
		"last night's clone":       {8 * time.Hour, 16, true},
	} {
		assert.Equal(t, IsOldCopy(at(-c.behind), at(0), c.lacking), c.want, name)
	}
}

func TestCopyInAnotherSchemaIsNotAdmitted(t *testing.T) {
	own := Location{Name: "app", Schema: "public", Server: "db", Instance: "db-1"}
	staging := own
	staging.Schema = "staging"
	if all := (Locations{Current: own}); !all.Admits(own) || all.Admits(staging) {
		t.Error("only the job's own schema must be admitted")
	}
}
