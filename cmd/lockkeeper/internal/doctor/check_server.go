package doctor

import (
	"crypto/tls"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/rights"
	"github.com/lockkeeper/lockkeeper/internal/script"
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
	return bad(Serious, "this is a Sentinel, not a server that keeps keys",
		"Sentinel knows which server is the primary; there are no locks on it", "say so in the URL, and list the other Sentinels too", commands...)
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
		return bad(Serious, "this is a replica, of "+primary,
			"a replica refuses writes: no lock can be taken there", "use the primary", f.doctorCommand(cli.OneServer, primary))
	case f.Info["role"] == "active-replica":
		return bad(Serious, "this server and another one are both a primary (active-replica)",
			"each of them grants a lock without asking the other: two processes have it", "set active-replica no on both, and make one the replica")
	}
	return fine("a primary")
}

func checkCluster(f *Facts) []Finding {
	switch {
	case f.IsSharded:
		return bad(Warning, "a proxy spreads the keys over several servers",
			f.harm("a lock gets a second holder if the proxy gives its key to another server", "a flush refuses keys without the hash tag of its job"),
			"let the proxy go by hash tags and keep failed servers in its pool, or use one server")
	case f.Info["cluster_enabled"] == "":
		return nil
	case f.Info["cluster_enabled"] != "1":
		return fine("no cluster")
	}
	broken := ""
	if ok, known := f.Cluster.number("cluster_slots_ok"); known && (f.Cluster["cluster_state"] != "ok" || ok < script.Slots) {
		broken = fmt.Sprintf("serves %d of its %d slots (state %s)", ok, script.Slots, f.Cluster["cluster_state"])
	}
	ms, known := f.setting("cluster-node-timeout")
	timeout := time.Duration(ms) * time.Millisecond
	switch {
	case f.Topology != cli.Cluster && f.HasAllKeys && broken == "":
		return bad(Note, "this server is the only primary of a cluster", "if the cluster gets another one, locks that belong to that are refused (MOVED)",
			"say so in the URL", f.doctorCommand(cli.Cluster, f.Server))
	case f.Topology != cli.Cluster:
		what := "this server is a node of a cluster"
		if broken != "" {
			what += ", which " + broken
		}
		return bad(Serious, what, "locks that belong to another node are refused (MOVED)", "say so in the URL", f.doctorCommand(cli.Cluster, f.Server))
	case broken != "":
		return bad(Serious, "the cluster "+broken, "no lock of the other slots can be taken or renewed", "bring back the nodes that have these slots", "CLUSTER NODES")
	case f.Info.tellsReplicas() && len(f.Replicas) == 0:
		return withoutReplica("a primary of the cluster")
	case known && f.isSlow(clusterDetectionFactor, timeout):
		return f.slowFailover(clusterDetectionFactor, timeout, "CONFIG SET cluster-node-timeout")
	}
	if f.Cluster["cluster_slots_ok"] == "" {
		return nil
	}
	return fine("all slots are served")
}

func checkVersion(f *Facts) []Finding {
	name, _ := f.Info.kind()
	major := f.Info.major()
	switch {
	case major == 0:
		return nil
	case major < 6:
		return bad(Serious, f.Info.product()+" is too old", "the scripts of the locks need 6.0 or later", "update the server")
	case name != "Redis" && name != "Valkey":
		return bad(Warning, f.Info.product()+" speaks the protocol of Redis, but was never tested with Lockkeeper",
			"its scripts, rights and TTLs may differ in details that locks rely on", "use Redis or Valkey")
	}
	return fine("%s", f.Info.product())
}

func checkRights(f *Facts) []Finding {
	r := &f.Rights
	switch {
	case !r.Known:
		return nil
	case len(r.Missing)+len(r.Gone) > 0:
		return append(f.missingCommands(), f.missingRights()...)
	case r.Refusal != nil:
		return bad(Serious, "Redis runs no script: "+oneLine(r.Refusal), "every step of a lock is a script", "allow EVAL and EVALSHA")
	case f.Config != nil && !f.Network.Local:
		return bad(Note, fmt.Sprintf("the user %s has more rights than Lockkeeper needs", f.User),
			"an attacker who takes over a program with this user has them too", "give Lockkeeper a user of its own", f.rule())
	}
	return fine("the user %s has all rights that Lockkeeper needs", f.User)
}

// A loss groups missing rights that have the same effect.
type loss struct {
	level  Level
	why    string // "" if locks don't work at all
	rights []string
}

// losses groups missing rights by their effect, the worst first.
func (f *Facts) losses(missing []string) (list []loss) {
	for _, without := range []string{"", rights.NobodyWoken, rights.DeadServed, rights.NoList} {
		l := loss{level: Serious}
		if without != "" {
			l.level, l.why = Warning, "locks work, but "+without
		}
		for _, right := range missing {
			meaning := rights.Without(right)
			if f.Flush && meaning == rights.NoList {
				meaning = "" // a worker of a flush needs SCAN
			}
			if meaning == without {
				l.rights = append(l.rights, right)
			}
		}
		if len(l.rights) > 0 {
			list = append(list, l)
		}
	}
	return list
}

// missingRights returns one finding for each group of missing rights.
func (f *Facts) missingRights() []Finding {
	var findings []Finding
	for _, l := range f.losses(f.Rights.Missing) {
		if l.why == "" {
			l.why = "Redis refuses the steps of Lockkeeper that need them (NOPERM)"
			if slices.Contains(l.rights, "+eval") {
				l.why += "; without +eval, the doctor can't check the others"
			}
		}
		findings = append(findings, bad(l.level, fmt.Sprintf("the user %s lacks %s", f.User, strings.Join(l.rights, " ")), l.why, "", rights.Grant(f.User, l.rights))...)
	}
	if len(findings) > 0 {
		findings[0].Fix = "grant them, or make a user with exactly the rights that Lockkeeper needs"
		findings[0].Commands = append(findings[0].Commands, f.rule())
	}
	return findings
}

// missingCommands does the same for commands that are disabled or renamed.
func (f *Facts) missingCommands() []Finding {
	var findings []Finding
	for _, l := range f.losses(f.Rights.Gone) {
		if l.why == "" {
			l.why = "the steps of Lockkeeper that need them fail (ERR unknown command)"
			if slices.Contains(l.rights, "+eval") {
				l.why += "; without EVAL, the doctor can't check the others"
			}
		}
		names := strings.ToUpper(strings.ReplaceAll(strings.Join(l.rights, ", "), "+", ""))
		findings = append(findings, bad(l.level, "this server has no "+names+": disabled, or renamed, or not allowed in scripts", l.why, "")...)
	}
	if len(findings) > 0 {
		findings[0].Fix = "on your own server, remove their rename-command lines from redis.conf, and restart Redis; an ACL can limit a command to some users instead"
		if findings[0].Level == Serious {
			findings[0].Fix += ". Lockkeeper can't use a service that does not offer these commands"
		}
	}
	return findings
}

// oneLine returns the text of joined errors in one line.
func oneLine(err error) string {
	return strings.Join(strings.FieldsFunc(err.Error(), func(r rune) bool { return r == '\n' }), "; ")
}

func checkPassword(f *Facts) []Finding {
	const why = "anyone who can connect can take, break and delete locks, read all data, and often take over the machine"
	bind := strings.Fields(f.Config["bind"])
	isLocal := len(bind) > 0 && !slices.ContainsFunc(bind, func(a string) bool {
		a = strings.TrimPrefix(a, "-")
		return !strings.HasPrefix(a, "127.") && a != "::1"
	})
	switch {
	case !f.Network.Open:
		return fine("Redis asks for a password")
	case !f.Network.Local:
		level := Warning
		if f.Network.Public {
			level = Serious
		}
		return bad(level, "Redis asks for no password, also from other machines", why, "set one, here and in all clients", "CONFIG SET requirepass PASSWORD")
	case f.Config["protected-mode"] == "":
		return nil
	case f.Config["protected-mode"] == "no" && !isLocal:
		return bad(Warning, "Redis asks for no password, and other machines may connect (protected-mode no)", why,
			"allow connections from this machine only, or set a password", "CONFIG SET protected-mode yes")
	}
	return fine("no password, and no other machine may connect")
}

func checkEncryption(f *Facts) []Finding {
	switch {
	case f.Network.SkipsVerify:
		return bad(Note, "the connection is encrypted, but the server's certificate is not checked (skip_verify)",
			"anybody on the network could pose as the server, and get the password", "if the service has the file of its authority, name it with --redis-ca-file instead")
	case f.Network.TLS:
		return fine("TLS")
	case f.Network.Local:
		return fine("the connection does not leave this machine")
	}
	return bad(Note, "the connection is not encrypted", "anyone who can listen on the network gets the password and the data, and can change the data",
		"if you do not trust the network, set up TLS on the server (tls-port), and use rediss://")
}

func checkSettings(f *Facts) []Finding {
	const why = "some managed services refuse it to all users, others allow it to users with the right"
	if f.Info == nil {
		return bad(Note, "INFO is refused: the doctor could not make most checks", why, "use a Redis user with these rights", rights.Grant(f.User, []string{"+info", "+config|get", "+slowlog|get"}))
	}
	var findings []Finding
	if f.Config == nil {
		findings = bad(Note, "CONFIG is refused: the doctor could not check how Redis saves its data, how many replicas it requires, its timeouts and its buffers", why,
			"use a Redis user with these rights, or look into the settings of the service", rights.Grant(f.User, []string{"+config|get", "+slowlog|get"}))
	}
	if hidden := f.hiddenFacts(); len(hidden) > 0 {
		findings = append(findings, bad(Note, "the server does not tell "+strings.Join(hidden, ", ")+", so the doctor could not check these",
			"some managed services hide them", "look into the settings of the service")...)
	}
	if findings == nil {
		return fine("all settings could be read")
	}
	return findings
}

// hiddenFacts returns the fields of INFO and the settings whose absence silences a check.
func (f *Facts) hiddenFacts() (names []string) {
	for _, field := range []string{"redis_version", "role", "used_memory", "maxmemory", "aof_enabled", "rdb_last_bgsave_status", "connected_clients"} {
		if f.Info[field] == "" {
			names = append(names, field)
		}
	}
	for _, name := range []string{"appendfsync", "save", "min-replicas-to-write", "timeout", "tcp-keepalive", "client-output-buffer-limit", "lua-time-limit"} {
		if _, isTold := f.Config[name]; f.Config != nil && !isTold {
			names = append(names, name)
		}
	}
	return names
}
