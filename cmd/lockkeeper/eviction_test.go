package main

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// The volatile-* policies evict keys that have a TTL once maxmemory is reached:
// https://redis.io/docs/latest/develop/reference/eviction/
func TestSchedulerWarnsOfEviction(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"))
	file := clitest.WriteFile(t, "s.yaml", "schedule: s\njobs: [{name: a, every: 1h, run: [echo]}]\n")

	scheduler := clitest.Start(t, nil, "schedule", "run", "-f", file, "--redis", server.URL())

	scheduler.WaitForLog("Redis may evict keys")
}

func TestRunMentionsEvictionAfterLosingItsKey(t *testing.T) {
	t.Parallel()
	redisCLI := clitest.RequireProgram(t, "redis-cli")
	server := redistest.Start(t)
	tests := []struct {
		name, policy, maxmemory string
		wantWarning             bool
	}{
		{name: "keys with a TTL", policy: "volatile-lru", maxmemory: "100mb", wantWarning: true},
		{name: "all keys", policy: "allkeys-lru", maxmemory: "100mb", wantWarning: true},
		{name: "no memory limit", policy: "volatile-lru", maxmemory: "0"},
		{name: "no eviction", policy: "noeviction", maxmemory: "100mb"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			server.Do(t, "CONFIG", "SET", "maxmemory-policy", tt.policy)
			server.Do(t, "CONFIG", "SET", "maxmemory", tt.maxmemory)

			run := clitest.Start(t, nil, "run", "--redis", server.URL(), "--ttl", "1h", "deploy", "--",
				redisCLI, "-u", server.URL(), "DEL", "lockkeeper:deploy")

			assert.Equal(t, run.WaitForExit(), cli.ExitLost)
			assert.Equal(t, strings.Contains(run.Stderr(), "Redis may evict keys"), tt.wantWarning, run.Stderr())
		})
	}
}
