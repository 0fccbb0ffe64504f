package main

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestTableRendersAsMarkdown(t *testing.T) {
	tab := &table{
		Name: "S9", Title: "a test", Main: "p50",
		Columns: []column{{Key: "p50", Title: "p50 µs", digits: 1}, {Key: "rate", Title: "cycles/s"}},
		Rows: []*row{
			{System: "raw-goredis", Samples: []sample{
				{Values: map[string]float64{"p50": 10, "rate": 100}},
				{Values: map[string]float64{"p50": 20, "rate": 300}},
			}},
			{System: "redsync", Samples: []sample{
				{Values: map[string]float64{"p50": 15}, Violations: 2, Notes: []string{"strange"}, Others: 4},
				{Values: map[string]float64{"p50": 60}, Error: "worker\nended", Others: 8},
			}},
		},
	}

	tab.addRatios([]system{{}, {raw: "raw-goredis"}})
	tab.sum()
	var b strings.Builder
	tab.markdown(&b)

	want := `## S9: a test

| System | p50 µs | cycles/s | × raw | min–max | violations |
|---|---:|---:|---:|---:|---:|
| raw-goredis | 15.0 | 200 | – | 10.0–20.0 | 0 |
| redsync | 37.5 | – | 2.25 | 15.0–60.0 | 2 |

* redsync: strange
* redsync FAILED: worker; ended

Other programs used 2 % of the cores in the median cell, 8 % in the worst.

`
	assert.Equal(t, b.String(), want)
}

func TestRequestsIncludeKeepAlives(t *testing.T) {
	before := usage{commands: map[string]int64{"evalsha": 5, "ping": 1, "pubsub|numsub": 3, "publish": 2}}
	after := usage{commands: map[string]int64{"evalsha": 25, "ping": 4, "pubsub|numsub": 15, "publish": 12, "get": 20}}
	const scripts, pings, subscriberChecks = 20, 3, 2

	assert.Equal(t, after.requests(before, system{}), scripts+pings+subscriberChecks)
	assert.Equal(t, after.keepAlives(before), pings+subscriberChecks)
}

func TestRunFlagSelectsScenariosAndVariants(t *testing.T) {
	all := scenarios(quickSettings())
	namesOf := func(chosen []scenario) (names []string) {
		for _, s := range chosen {
			names = append(names, s.name)
		}
		return names
	}

	for run, want := range map[string][]string{
		"":       namesOf(all),
		"S1":     {"S1"},
		"S2,S4":  {"S2-4", "S2-4-spawn", "S2-16", "S2-64", "S2-512", "S4"},
		"S2-512": {"S2-512"},
	} {
		t.Run("run="+run, func(t *testing.T) {
			chosen, err := selected(all, list(run))

			require.NoError(t, err)
			assert.SliceEqual(t, namesOf(chosen), want)
		})
	}

	_, err := selected(all, []string{"S99"})
	assert.Error(t, err, "unknown scenario")
}

func TestParseFlagsRejectsInvalidArguments(t *testing.T) {
	for _, args := range [][]string{{"-systems", "redlock"}, {"-run", "S99"}, {"S1"}} {
		_, err := parseFlags(args)
		assert.Error(t, err, args)
	}
}

func TestFlagsOverrideQuickSettings(t *testing.T) {
	args := []string{"-quick", "-reps", "5", "-hold", "60s", "-systems", "redsync,redislock", "-run", "S3"}

	opts, err := parseFlags(args)

	require.NoError(t, err)
	assert.Equal(t, opts.settings.reps, 5)
	assert.Equal(t, opts.settings.hold.Seconds(), 60)
	assert.Len(t, opts.systems, 2)
	assert.Len(t, opts.scenarios, 1)
}
