package doctor

import (
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// checkTimeout returns the findings about a deployment with this failover timeout.
func checkTimeout(f *Facts, topology cli.Topology, timeout time.Duration) []Finding {
	if topology == cli.Cluster {
		f.Topology = cli.Cluster
		f.Info["cluster_enabled"] = "1"
		f.Config["cluster-node-timeout"] = strconv.FormatInt(timeout.Milliseconds(), 10)
		return checkCluster(f)
	}

	for i := range addSentinels(f) {
		f.Sentinels[i].DownAfter = timeout
	}

	return checkSentinels(f)
}

// A Sentinel pings at least once a second (SENTINEL_PING_PERIOD in Redis's sentinel.c), and a cluster node after half
// the timeout (clusterCron in cluster.c).
func TestTimeoutAdviceGivesPauseThenTTLThenTimeout(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		topology     cli.Topology
		timeout, ttl time.Duration
		wantLevel    Level
		wantFix      string // a regular expression
	}{
		"Sentinel tutorial": {
			topology: cli.Sentinel, timeout: 5 * time.Second, ttl: 10 * time.Second,
			wantLevel: Warning, wantFix: `--failover-pause.* 38s .*TTL.* 26s$`,
		},
		"Sentinel default": {
			topology: cli.Sentinel, timeout: 30 * time.Second, ttl: 10 * time.Second,
			wantLevel: Warning, wantFix: `--failover-pause.* 113s .*TTL.* 101s.*loses writes.* 26s.*lower down-after-milliseconds to 5000`,
		},
		"hasty Sentinel": {
			topology: cli.Sentinel, timeout: 500 * time.Millisecond, ttl: 10 * time.Second,
			wantLevel: Note, wantFix: `--failover-pause.* 38s .*TTL.* 26s.*raise down-after-milliseconds to 5000`,
		},
		"cluster tutorial": {
			topology: cli.Cluster, timeout: 5 * time.Second, ttl: 10 * time.Second,
			wantLevel: Warning, wantFix: `--failover-pause.* 35s .*TTL.* 30s$`,
		},
		"hasty cluster with a long TTL": {
			topology: cli.Cluster, timeout: time.Second, ttl: time.Minute,
			wantLevel: Note, wantFix: `--failover-pause.* 65s .*TTL.* 30s.*raise cluster-node-timeout to 5000`,
		},
		"Sentinel after following the advice": {
			topology: cli.Sentinel, timeout: 5 * time.Second, ttl: 26 * time.Second, wantLevel: OK,
		},
		"cluster after following the advice": {
			topology: cli.Cluster, timeout: 5 * time.Second, ttl: 30 * time.Second, wantLevel: OK,
		},
		"lowest timeout without a note": {
			topology: cli.Sentinel, timeout: 2 * time.Second, ttl: time.Minute, wantLevel: OK,
		},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			f := healthy()
			f.Cluster = Info{"cluster_state": "ok", "cluster_slots_ok": "16384"}
			f.TTL = tt.ttl
			f.TTLGiven = true

			found := checkTimeout(f, tt.topology, tt.timeout)

			require.Len(t, found, 1)
			assert.Equal(t, found[0].Level, tt.wantLevel)
			assert.True(t, regexp.MustCompile(tt.wantFix).MatchString(found[0].Fix), found[0].Fix)
			assert.Len(t, found[0].Commands, 0)
		})
	}
}

func TestTimeoutAdviceFirstSaysThatCrontabCannotSetTTL(t *testing.T) {
	t.Parallel()
	f := healthy()
	f.Schedule = &Schedule{File: &config.Schedule{RunTTL: config.DefaultRunTTL, Crontab: &config.Crontab{}}}

	found := checkTimeout(f, cli.Sentinel, 5*time.Second)

	require.Len(t, found, 1)
	order := regexp.MustCompile(`survives an outage of 15s.*a crontab can't set the TTL.*--failover-pause.*raise the lock TTL`)
	assert.True(t, order.MatchString(found[0].Fix), found[0].Fix)
}

func TestSlowFailoverNamesTheTTLSetting(t *testing.T) {
	for setting, hasFile := range map[string]bool{"ttl in the config file": true, "run --ttl": false} {
		t.Run(setting, func(t *testing.T) {
			f := healthy()
			f.HasFile = hasFile

			found := checkTimeout(f, cli.Sentinel, 5*time.Second)

			require.Len(t, found, 1)
			assert.Contains(t, found[0].Fix, "raise the lock TTL ("+setting)
		})
	}
}
