package main

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestTable(t *testing.T) {
	tab := &table{
		Name: "S9", Title: "a test", Main: "p50", Columns: []column{{"p50", "p50 µs", 1}, {"rate", "cycles/s", 0}},
		Rows: []*row{
			{System: "raw-goredis", Samples: []sample{
				{Values: map[string]float64{"p50": 10, "rate": 100}}, {Values: map[string]float64{"p50": 20, "rate": 300}}}},
			{System: "redsync", Samples: []sample{
				{Values: map[string]float64{"p50": 15}, Violations: 2, Notes: []string{"strange"}, Others: 4},
				{Values: map[string]float64{"p50": 60}, Error: "worker\nended", Others: 8}}},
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
	if all, idle := after.requests(before, system{}), after.keepAlives(before); all != 25 || idle != 5 {
		t.Errorf("%v requests with %v keep-alives, want 20 scripts, 3 pings and 2 checks", all, idle)
	}
}

func TestSelected(t *testing.T) {
	all := scenarios(quickSettings())
	names := func(chosen []scenario) string {
		var b strings.Builder
		for _, s := range chosen {
			b.WriteString(s.name + " ")
		}
		return b.String()
	}
	for _, test := range []struct{ run, want string }{
		{"", names(all)},
		{"S1", "S1 "}, {"S2,S4", "S2-4 S2-16 S2-64 S2-512 S4 "}, {"S2-512", "S2-512 "},
	} {
		chosen, err := selected(all, list(test.run))
		require.NoError(t, err, test.run)
		assert.Equal(t, names(chosen), test.want, test.run)
	}
	_, err := selected(all, []string{"S99"})
	assert.Error(t, err, "the unknown scenario S99 was accepted")
}

func TestFlags(t *testing.T) {
	for _, args := range [][]string{{"-systems", "redlock"}, {"-run", "S99"}, {"S1"}} {
		if _, err := parseFlags(args); err == nil {
			t.Errorf("the wrong arguments %v were accepted", args)
		}
	}
	o, err := parseFlags([]string{"-quick", "-reps", "5", "-hold", "60s", "-systems", "redsync,redislock", "-run", "S3"})
	require.NoError(t, err)
	assert.Equal(t, o.settings.reps, 5)
	assert.Equal(t, o.settings.hold.Seconds(), 60)
	assert.Len(t, o.systems, 2)
	assert.Len(t, o.scenarios, 1)
}
