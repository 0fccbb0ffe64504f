package flushstate

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestLocationsAdmitOwnDatabaseButNotCopies(t *testing.T) {
	onServerA := func(instance, host, name string) Location {
		return Location{Name: name, Server: "a", Instance: instance, Address: host + "/" + name}
	}
	withID := func(id string, location Location) Location {
		location.ID = id
		return location
	}
	home := Location{Name: "app", Server: "a", Instance: "a1", Address: "db/app", Lineage: "a"}
	restarted := Location{Name: "app", Server: "a", Instance: "a2", Address: "db/app", Lineage: "a"}
	diskCopy := Location{Name: "app", Server: "a", Instance: "a7", Address: "larger/app", Lineage: "a"}
	restored := Location{Name: "app", Server: "s", Instance: "s1", Address: "db/app"}
	moved := Location{Name: "app", Server: "m", Instance: "m1", Address: "new/app", Lineage: "m"}
	replica := Location{Name: "app", Server: "b", Instance: "b1", Address: "replica/app", Lineage: "b"}
	replica.Ancestors = []string{"a"}
	rejoined := restarted
	rejoined.Ancestors = []string{"b"}

	const adopted, notAdopted = true, false
	now := time.Unix(7, 0)
	atHome := Locations{}.WithCurrent(home, notAdopted, now)
	hasID := Locations{}.WithCurrent(withID("5", onServerA("a1", "db", "app")), notAdopted, now)
	failedOver := atHome.WithCurrent(replica, notAdopted, now)
	onDiskCopy := atHome.WithCurrent(diskCopy, adopted, now)
	readopted := atHome.WithCurrent(onServerA("a2", "db", "app"), adopted, now)

	for name, tt := range map[string]struct {
		known Locations
		at    Location
		want  bool
	}{
		"job from an earlier release":   {known: Locations{}, at: moved, want: true},
		"restart behind a pooler":       {known: atHome, at: onServerA("a2", "pooler", "app"), want: true},
		"restore at the same address":   {known: atHome, at: restored, want: true},
		"restore found to be a copy":    {known: atHome.WithCopy(restored), at: restored},
		"copy that passed a later test": {known: atHome.WithCopy(restored).WithOther(restored), at: restored, want: true},
		"promoted replica":              {known: atHome, at: replica, want: true},
		"former primary":                {known: failedOver, at: home},
		"former primary after failback": {known: failedOver, at: rejoined, want: true},
		"dump on another server":        {known: atHome, at: moved},
		"dump on the same server":       {known: atHome, at: onServerA("a1", "db", "staging")},
		"old database after a move":     {known: atHome.WithCurrent(moved, adopted, now), at: home},
		"original of a disk copy":       {known: onDiskCopy, at: restarted},
		"original at another address":   {known: onDiskCopy, at: onServerA("a2", "10.0.0.1", "app")},
		"disk copy after a restart":     {known: onDiskCopy, at: onServerA("a8", "larger", "app"), want: true},
		"renamed":                       {known: hasID, at: withID("5", onServerA("a1", "db", "shop")), want: true},
		"renamed and restarted":         {known: hasID, at: withID("5", onServerA("a2", "db", "shop")), want: true},
		"created from a template":       {known: hasID, at: withID("6", onServerA("a1", "db", "shop"))},
		"renamed clone":                 {known: hasID, at: withID("5", onServerA("a9", "clone", "staging"))},
		"adoption flag left set":        {known: readopted, at: home, want: true},
	} {
		t.Run(name, func(t *testing.T) { assert.Equal(t, tt.known.Admits(tt.at), tt.want) })
	}
}

func TestCopyInAnotherSchemaIsNotAdmitted(t *testing.T) {
	own := Location{Name: "app", Schema: "public", Server: "db", Instance: "db-1"}
	staging := own
	staging.Schema = "staging"
	known := Locations{Current: own}

	assert.True(t, known.Admits(own), "the job's own schema")
	assert.False(t, known.Admits(staging), "another schema")
}

func TestOldCopyLagsInBothTimeAndCommits(t *testing.T) {
	latest := RedisPosition{At: (1000 * time.Hour).Microseconds()}
	for name, tt := range map[string]struct {
		lag            time.Duration
		missingCommits int64
		want           bool
	}{
		"replica of a busy job":  {lag: 20 * time.Second, missingCommits: 500},
		"replica of an idle job": {lag: time.Hour, missingCommits: 1},
		"last night's clone":     {lag: 8 * time.Hour, missingCommits: 16, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			written := RedisPosition{At: latest.At - tt.lag.Microseconds()}

			assert.Equal(t, IsOldCopy(written, latest, tt.missingCommits), tt.want)
		})
	}
}
