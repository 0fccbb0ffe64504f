package doctor

import (
	"crypto/tls"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/acl"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

func checkSentinel(f *Facts) []Finding {
	if f.Topology == cli.Sentinel {
		return checkSentinels(f)
	}

	if !f.Info.isSentinel() {
		return nil
	}

	var commands []string
	for i := 0; f.Info[fmt.Sprint("master", i)] != ""; i++ {
		name := pairs(f.Info[fmt.Sprint("master", i)])["name"]
		commands = append(commands, f.doctorCommand(cli.Sentinel, f.Server+"/"+name))
	}

	return problem(Serious, "this address belongs to a Sentinel, not a data server",
		"a Sentinel directs clients to the primary and can't store locks", "use a Sentinel URL that lists all your Sentinels", commands...)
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

func checkRole(f *Facts) []Finding {
	switch {
	case f.Info["role"] == "":
		return nil
	case f.Info.isReplica():
		primary := f.Info["master_host"] + ":" + f.Info["master_port"]
		return problem(Serious, "this server is a replica of "+primary,
			"replicas reject writes, so locks can't be acquired here", "connect to the primary", f.doctorCommand(cli.OneServer, primary))
	case f.Info["role"] == "active-replica":
		return problem(Serious, "this server is one of two active primaries (active-replica)",
			"each server grants locks independently, so two processes can hold the same lock", "set active-replica no on both servers, and make one a replica of the other")
	}

	return pass("the server is a primary")
}

func checkCluster(f *Facts) []Finding {
	switch {
	case f.IsSharded:
		return warning(codeProxy, "a proxy shards keys across several servers",
			f.consequences("a lock can get a second holder if the proxy reassigns its key to another server", "a flush job rejects keys that lack the job's hash tag"),
			"configure the proxy to shard by hash tag and keep failed servers in its pool")
	case f.Info["cluster_enabled"] == "":
		return nil
	case f.Info["cluster_enabled"] != "1":
		return pass("cluster mode is disabled")
	}

	broken := ""
	if ok, known := f.Cluster.number("cluster_slots_ok"); known && (f.Cluster["cluster_state"] != "ok" || ok < script.Slots) {
		broken = fmt.Sprintf("serves %d of its %d slots (state %s)", ok, script.Slots, f.Cluster["cluster_state"])
	}

	ms, known := f.setting("cluster-node-timeout")
	timeout := time.Duration(ms) * time.Millisecond
	switch {
	case f.Topology != cli.Cluster && f.HasAllKeys && broken == "":
		return problem(Note, "this server is the only primary of a cluster", "if you add another primary, requests for the locks in its hash slots will fail (MOVED)",
			"use a Redis Cluster URL", f.doctorCommand(cli.Cluster, f.Server))
	case f.Topology != cli.Cluster:
		what := "this server is part of a Redis Cluster"
		if broken != "" {
			what += ", which " + broken
		}

		return problem(Serious, what, "requests for locks on other nodes fail (MOVED)", "use a Redis Cluster URL", f.doctorCommand(cli.Cluster, f.Server))
	case broken != "":
		return problem(Serious, "the cluster "+broken, "locks in the unavailable hash slots can't be acquired or renewed", "bring the nodes that own those hash slots back online", "CLUSTER NODES")
	case f.Info.listsReplicas() && len(f.Replicas) == 0:
		return withoutReplica("a cluster primary")
	case known && f.isFailoverSlow(clusterDetectionFactor, timeout):
		return f.slowFailover(clusterDetectionFactor, timeout, "CONFIG SET cluster-node-timeout")
	}

	if f.Cluster["cluster_slots_ok"] == "" {
		return nil
	}

	return pass("all hash slots are served")
}

func checkPrefix(f *Facts) []Finding {
	isCluster := f.Topology == cli.Cluster || f.Info["cluster_enabled"] == "1"
	if !isCluster || !flushstate.IsAmbiguousPrefix(f.Prefix) {
		return nil
	}

	return warning(codePrefix, flushstate.AmbiguousPrefixCause, flushstate.AmbiguousPrefixRisk, flushstate.AmbiguousPrefixFix)
}

func checkPermissions(f *Facts) []Finding {
	r := &f.Permissions
	switch {
	case !r.Known:
		return nil
	case len(r.Missing)+len(r.Unsupported) > 0:
		return append(f.missingCommands(), f.missingPermissions()...)
	case r.Err != nil:
		return problem(Serious, "Redis rejects Lua scripts: "+oneLine(r.Err), "every lock operation runs as a script", "allow EVAL and EVALSHA")
	case f.Config != nil && !f.Network.Local:
		return problem(Note, fmt.Sprintf("user %s has more permissions than Lockkeeper needs", f.User),
			"an attacker who compromises a program that connects as this user gains the same permissions", "create a dedicated user for Lockkeeper", f.aclRule())
	}

	return pass("user %s has all required permissions", f.User)
}

// An impact groups missing permissions that have the same effect.
type impact struct {
	level       Level
	code        Code   // of a warning
	why         string // "" if locks don't work at all
	permissions []string
}

// groupByImpact groups missing permissions by their effect, most severe first.
func (f *Facts) groupByImpact(missing []string) (list []impact) {
	for _, group := range []struct {
		without string
		code    Code
	}{
		{without: ""},
		{without: acl.NoMigration, code: codeNoAsking},
		{without: acl.NoNotifications, code: codeNoPubSub},
		{without: acl.NoDeadWaiterCheck, code: codeNoWaiterCheck},
		{without: acl.NoList, code: codeNoScan},
	} {
		l := impact{level: Serious, code: group.code}
		if group.without != "" {
			l.level, l.why = Warning, "locks work, but "+group.without
		}

		for _, right := range missing {
			meaning := acl.Without(right)
			if f.Flush && meaning == acl.NoList {
				meaning = "" // flush workers require SCAN
			}

			if meaning == group.without {
				l.permissions = append(l.permissions, right)
			}
		}

		if len(l.permissions) > 0 {
			list = append(list, l)
		}
	}

	return list
}

// missingPermissions returns one finding for each group of missing permissions.
func (f *Facts) missingPermissions() []Finding {
	var findings []Finding
	for _, l := range f.groupByImpact(f.Permissions.Missing) {
		if l.why == "" {
			l.why = "operations that require these permissions fail (NOPERM)"
			if slices.Contains(l.permissions, "+eval") {
				l.why += "; other permissions can't be checked without +eval"
			}
		}

		findings = append(findings, withCode(l.code, problem(l.level, fmt.Sprintf("user %s lacks %s", f.User, strings.Join(l.permissions, " ")), l.why, "", acl.Grant(f.User, l.permissions)))...)
	}

	if len(findings) > 0 {
		findings[0].Fix = "grant the missing permissions (first command), or set up the user with only those that Lockkeeper needs (second command)"
		findings[0].Commands = append(findings[0].Commands, f.aclRule())
	}

	return findings
}

// missingCommands is like missingPermissions, for commands that are disabled or renamed.
func (f *Facts) missingCommands() []Finding {
	var findings []Finding
	for _, l := range f.groupByImpact(f.Permissions.Unsupported) {
		if l.why == "" {
			l.why = "operations that use these commands fail (ERR unknown command)"
			if slices.Contains(l.permissions, "+eval") {
				l.why += "; other commands can't be checked without EVAL"
			}
		}

		names := strings.ToUpper(strings.ReplaceAll(strings.Join(l.permissions, ", "), "+", ""))
		findings = append(findings, withCode(l.code, problem(l.level, "this server does not provide "+names+" (disabled, renamed, or not allowed in scripts)", l.why, ""))...)
	}

	if len(findings) > 0 {
		findings[0].Fix = "if you manage the server, remove the matching rename-command lines " +
			"from redis.conf and restart Redis; use ACLs to restrict commands instead"
		if findings[0].Level == Serious {
			findings[0].Fix += ". Lockkeeper can't use a service that does not offer these commands"
		}
	}

	return findings
}

// oneLine formats a multiline error, such as one from errors.Join, as a single line.
func oneLine(err error) string {
	return strings.Join(strings.FieldsFunc(err.Error(), func(r rune) bool { return r == '\n' }), "; ")
}

func checkPassword(f *Facts) []Finding {
	const why = "anyone who can connect can acquire, break and delete locks, read all data, and often take over the host"
	bind := strings.Fields(f.Config["bind"])
	isLocal := len(bind) > 0 && !slices.ContainsFunc(bind, func(a string) bool {
		a = strings.TrimPrefix(a, "-")
		return !strings.HasPrefix(a, "127.") && a != "::1"
	})
	switch {
	case f.HasPasswordInFlag:
		return problem(Note, "the Redis password is on the command line", "other users on this host can see it with ps",
			"remove it from --redis, here and in your services, and use --redis-password-file")
	case !f.Network.NoPassword:
		return pass("Redis requires a password")
	case !f.Network.Local:
		level := Warning
		if f.Network.Public {
			level = Serious
		}

		return withCode(codePassword, problem(level, "Redis accepts connections from other hosts without a password", why, "set a password on the server and in all clients", "CONFIG SET requirepass PASSWORD"))
	case f.Config["protected-mode"] == "":
		return nil
	case f.Config["protected-mode"] == "no" && !isLocal:
		return warning(codePassword, "Redis has no password and allows connections from other hosts (protected-mode no)", why,
			"restrict Redis to local connections, or set a password", "CONFIG SET protected-mode yes")
	}

	return pass("no password, but only local connections are allowed")
}

func checkEncryption(f *Facts) []Finding {
	switch {
	case f.Network.SkipsVerify:
		return problem(Note, "the connection is encrypted, but the server certificate is not verified (skip_verify)",
			"anyone on the network could impersonate the server and capture the password", "if your provider offers a CA certificate, pass it with --redis-ca-file and remove skip_verify")
	case f.Network.TLS:
		return pass("TLS")
	case f.Network.Local:
		return pass("the connection is local to this host")
	}

	return problem(Note, "the connection is not encrypted", "anyone who can intercept the traffic can read the password, and read or modify the data",
		"on an untrusted network, enable TLS on the server (tls-port) and connect with rediss://")
}

func checkSettings(f *Facts) []Finding {
	const why = "the command requires an ACL permission, and some managed services block it for all users"
	if f.Info == nil {
		return problem(Note, "INFO was denied, so most checks were skipped", why, "use a Redis user with these permissions", acl.Grant(f.User, []string{"+info", "+config|get", "+slowlog|get"}))
	}

	var findings []Finding
	if f.Config == nil {
		findings = problem(Note, "CONFIG was denied, so the settings for persistence, required replicas, timeouts and buffers were not checked", why,
			"use a Redis user with these permissions, or check the settings of your managed service", acl.Grant(f.User, []string{"+config|get", "+slowlog|get"}))
	}

	if hidden := f.hiddenFacts(); len(hidden) > 0 {
		findings = append(findings, problem(Note, "the server does not report "+strings.Join(hidden, ", ")+", so the related checks were skipped",
			"some managed services hide these values", "check the settings of your managed service")...)
	}

	if findings == nil {
		return pass("all settings are readable")
	}

	return findings
}

// hiddenFacts returns the missing INFO fields and settings that cause a check to be skipped.
func (f *Facts) hiddenFacts() (names []string) {
	for _, field := range []string{"redis_version", "role", "used_memory", "maxmemory", "aof_enabled", "rdb_last_bgsave_status", "connected_clients"} {
		if f.Info[field] == "" {
			names = append(names, field)
		}
	}

	for _, name := range []string{"appendfsync", "save", "min-replicas-to-write", "timeout", "tcp-keepalive", "client-output-buffer-limit", "lua-time-limit"} {
		if _, isKnown := f.Config[name]; f.Config != nil && !isKnown {
			names = append(names, name)
		}
	}

	return names
}
