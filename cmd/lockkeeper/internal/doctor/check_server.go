package doctor

import (
	"crypto/tls"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/acl"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// checkSentinel checks the Sentinels of a Sentinel URL, and reports a Sentinel that is addressed like a data server.
func checkSentinel(f *Facts) []Finding {
	if f.Topology == cli.Sentinel {
		return checkSentinels(f)
	}

	if !f.Info.isSentinel() {
		return nil
	}

	var commands []string
	for _, primary := range f.Info.monitoredPrimaries() {
		commands = append(commands, f.doctorCommand(cli.Sentinel, f.Server+"/"+primary))
	}

	return []Finding{{
		Level:    Serious,
		What:     "this address belongs to a Sentinel, not a data server",
		Why:      "a Sentinel directs clients to the primary and can't store locks",
		Fix:      "use a Sentinel URL that lists all your Sentinels",
		Commands: commands,
	}}
}

// doctorCommand returns the command that checks another address with the same connection settings.
func (f *Facts) doctorCommand(kind cli.Topology, address string) string {
	if f.User != "" && f.User != "default" {
		address = url.User(f.User).String() + "@" + address
	}

	if f.DB != 0 {
		address += fmt.Sprintf("/%d", f.DB)
	}

	var config *tls.Config
	if f.Network.TLS {
		config = &tls.Config{InsecureSkipVerify: f.Network.SkipsVerify}
	}

	commands := f.CommandBuilder
	commands.RedisURL = cli.FormatURL(kind, address, config)
	return commands.Line("doctor")
}

// checkRole reports a server that isn't the only primary of its data.
func checkRole(f *Facts) []Finding {
	switch {
	case f.Info["role"] == "":
		return nil
	case f.Info.isReplica():
		primary := f.Info["master_host"] + ":" + f.Info["master_port"]
		return []Finding{{
			Level:    Serious,
			What:     "this server is a replica of " + primary,
			Why:      "replicas reject writes, so locks can't be acquired here",
			Fix:      "connect to the primary",
			Commands: []string{f.doctorCommand(cli.OneServer, primary)},
		}}
	case f.Info["role"] == "active-replica":
		return []Finding{{
			Level: Serious,
			What:  "this server is one of two active primaries (active-replica)",
			Why:   "each server grants locks independently, so two processes can hold the same lock",
			Fix: "use a server without active replication. Making one of these a plain replica (active-replica no) " +
				"discards the writes that only it has, and it then rejects those of every application",
		}}
	}

	return pass("the server is a primary")
}

// checkCluster reports problems with sharding, whether by a proxy or by Redis Cluster.
func checkCluster(f *Facts) []Finding {
	switch {
	case f.IsSharded:
		return []Finding{{
			Level: Warning,
			Code:  codeProxy,
			What:  "a proxy shards keys across several servers",
			Why: f.consequences(
				"a lock can get a second holder if the proxy reassigns its key to another server",
				"a flush job rejects keys that lack the job's hash tag"),
			Fix: "configure the proxy to shard by hash tag and keep failed servers in its pool",
		}}
	case f.Info["cluster_enabled"] == "":
		return nil
	case f.Info["cluster_enabled"] != "1":
		return pass("cluster mode is disabled")
	case f.Topology != cli.Cluster:
		return f.clusterNodeWithPlainURL()
	}

	var timing []Finding
	if timeout, isKnown := f.clusterNodeTimeout(); isKnown {
		timing = slices.Concat(f.checkSlowFailover(clusterDetector, timeout), f.checkHastyFailover(clusterDetector, timeout))
	}

	outage := f.describeSlotOutage()
	switch {
	case outage != "":
		return []Finding{{
			Level:    Serious,
			What:     "the cluster " + outage,
			Why:      "locks in the unavailable hash slots can't be acquired or renewed",
			Fix:      "bring the nodes that own those hash slots back online",
			Commands: []string{"CLUSTER NODES"},
		}}
	case f.hasNoReplica():
		return withoutReplica("a cluster primary")
	case len(timing) > 0:
		return timing
	case f.Cluster["cluster_slots_ok"] == "":
		return nil
	}

	return pass("all hash slots are served")
}

// clusterNodeWithPlainURL reports a cluster node that is addressed like a standalone server.
func (f *Facts) clusterNodeWithPlainURL() []Finding {
	finding := Finding{
		Level:    Serious,
		What:     "this server is part of a Redis Cluster",
		Why:      "requests for locks on other nodes fail (MOVED)",
		Fix:      "use a Redis Cluster URL",
		Commands: []string{f.doctorCommand(cli.Cluster, f.Server)},
	}
	switch outage := f.describeSlotOutage(); {
	case outage != "":
		finding.What += ", which " + outage
	case f.HasAllKeys:
		finding.Level = Note
		finding.What = "this server is the only primary of a cluster"
		finding.Why = "if you add another primary, requests for the locks in its hash slots will fail (MOVED)"
	}

	return []Finding{finding}
}

// describeSlotOutage says how many hash slots a failing cluster serves. It returns "" if no failure is known.
func (f *Facts) describeSlotOutage() string {
	served, isKnown := f.Cluster.number("cluster_slots_ok")
	state := f.Cluster["cluster_state"]
	isHealthy := state == "ok" && served >= script.Slots
	if !isKnown || isHealthy {
		return ""
	}

	return fmt.Sprintf("serves %d of its %d slots (state %s)", served, script.Slots, state)
}

// checkPrefix reports a key prefix that is unsafe on Redis Cluster.
func checkPrefix(f *Facts) []Finding {
	isCluster := f.Topology == cli.Cluster || f.Info["cluster_enabled"] == "1"
	if !isCluster || !flushstate.IsAmbiguousPrefix(f.Prefix) {
		return nil
	}

	return []Finding{{
		Level: Warning,
		Code:  codePrefix,
		What:  flushstate.AmbiguousPrefixCause,
		Why:   flushstate.AmbiguousPrefixRisk,
		Fix:   flushstate.AmbiguousPrefixFix,
	}}
}

// checkSettings reports the checks that were skipped because the server withholds their facts.
func checkSettings(f *Facts) []Finding {
	const whyDenied = "the command requires an ACL permission, and some managed services block it for all users"
	if f.Info == nil {
		return []Finding{{
			Level:    Note,
			What:     "INFO was denied, so most checks were skipped",
			Why:      whyDenied,
			Fix:      "use a Redis user with this permission",
			Commands: []string{acl.Grant(f.User, []string{"+info"})},
		}}
	}

	var findings []Finding
	if f.Config == nil {
		findings = append(findings, Finding{
			Level: Note,
			What: "CONFIG was denied, " +
				"so the settings for persistence, required replicas, timeouts and buffers were not checked",
			Why: whyDenied,
			Fix: "run doctor once as an administrator, or check the settings of your managed service. " +
				"Don't grant CONFIG GET to this user, because it reveals the server's passwords",
			short: "CONFIG was denied, so some settings were not checked",
		})
	}

	if hidden := f.hiddenFacts(); len(hidden) > 0 {
		findings = append(findings, Finding{
			Level: Note,
			What:  "the server does not report " + strings.Join(hidden, ", ") + ", so the related checks were skipped",
			Why:   "some managed services hide these values",
			Fix:   "check the settings of your managed service",
		})
	}

	if len(findings) == 0 {
		return pass("all settings are readable")
	}

	return findings
}

// The INFO fields and settings without which a check is skipped.
var (
	essentialInfoFields = []string{
		"redis_version", "role", "used_memory", "maxmemory", "aof_enabled", "rdb_last_bgsave_status",
		"connected_clients",
	}
	essentialSettings = []string{
		"appendfsync", "save", "min-replicas-to-write", "timeout", "tcp-keepalive", "client-output-buffer-limit",
		"lua-time-limit",
	}
)

// hiddenFacts returns the essential INFO fields and settings that the server omits from its replies.
func (f *Facts) hiddenFacts() []string {
	var hidden []string
	for _, field := range essentialInfoFields {
		if f.Info[field] == "" {
			hidden = append(hidden, field)
		}
	}

	if f.Config == nil {
		return hidden // a denied CONFIG has its own finding
	}

	for _, name := range essentialSettings {
		if _, isKnown := f.Config[name]; !isKnown {
			hidden = append(hidden, name)
		}
	}

	return hidden
}
