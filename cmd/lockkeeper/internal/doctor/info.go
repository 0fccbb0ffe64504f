package doctor

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
)

// Info holds the fields of INFO or CLUSTER INFO by name. It is nil if the command was rejected.
type Info map[string]string

// number returns an integer field, or false if it is missing or not an integer.
func (i Info) number(name string) (int64, bool) {
	n, err := strconv.ParseInt(i[name], 10, 64)
	return n, err == nil
}

func (i Info) isSentinel() bool { return i["sentinel_masters"] != "" }

func (i Info) isReplica() bool { return i["role"] == "slave" || i["role"] == "replica" }

// mayBePrimary reports whether the server is a primary or omits its role from INFO.
func (i Info) mayBePrimary() bool { return i != nil && (i["role"] == "master" || i["role"] == "") }

// listsReplicas reports whether INFO lists all replicas. Managed services may hide the list, or even the count.
func (i Info) listsReplicas() bool {
	connected, isKnown := i.number("connected_slaves")
	return i["slave0"] != "" || isKnown && connected == 0
}

// replicas returns the replicas of a primary, as the primary describes them.
func (i Info) replicas() []Replica {
	var list []Replica
	for n := 0; i["slave"+strconv.Itoa(n)] != ""; n++ {
		fields := pairs(i["slave"+strconv.Itoa(n)])
		r := Replica{Address: fields["ip"] + ":" + fields["port"], State: fields["state"], Lag: -1}
		if replication.IsOnline(r.State) {
			r.State = "online"
		}

		if strings.Contains(fields["ip"], ":") {
			r.Address = "[" + fields["ip"] + "]:" + fields["port"]
		}

		lag, err := strconv.Atoi(fields["lag"])
		if err == nil && fields["offset"] != "" { // Dragonfly has no offsets, and its lag counts entries
			r.Lag = lag
		}

		list = append(list, r)
	}

	return list
}

// monitoredPrimaries returns the names of the primaries that a Sentinel monitors.
func (i Info) monitoredPrimaries() []string {
	var names []string
	for n := 0; i["master"+strconv.Itoa(n)] != ""; n++ {
		names = append(names, pairs(i["master"+strconv.Itoa(n)])["name"])
	}

	return names
}

// pairs parses a=1,b=2.
func pairs(text string) map[string]string {
	fields := make(map[string]string)
	for part := range strings.SplitSeq(text, ",") {
		name, value, _ := strings.Cut(part, "=")
		fields[name] = value
	}

	return fields
}

// keys returns the number of keys in all databases of the server.
func (i Info) keys() (n int64) {
	for name, value := range i {
		if number, ok := strings.CutPrefix(name, "db"); !ok || strings.Trim(number, "0123456789") != "" {
			continue
		}

		keys, _ := strconv.ParseInt(pairs(value)["keys"], 10, 64)
		n += keys
	}

	return n
}

// major returns the major version of Redis with which the server is compatible, or 0.
func (i Info) major() (major int) {
	_, _ = fmt.Sscanf(i["redis_version"], "%d.", &major)
	return major
}

// expiresFieldsAsKeys reports whether expired hash fields belong to notification class x instead of h.
func (i Info) expiresFieldsAsKeys() bool {
	major, _, _ := strings.Cut(i["valkey_version"], ".")
	n, _ := strconv.Atoi(major)
	return n >= 9
}

// kind returns the server's product name and product version.
func (i Info) kind() (name, version string) {
	switch {
	case i["dragonfly_version"] != "":
		return "Dragonfly", strings.TrimPrefix(i["dragonfly_version"], "df-v")
	case i["garnet_version"] != "":
		return "Garnet", i["garnet_version"]
	case i["valkey_version"] != "":
		return "Valkey", i["valkey_version"]
	case i["mvcc_depth"] != "":
		return "KeyDB", i["redis_version"]
	}

	return "Redis", i["redis_version"]
}

// product returns the name and the version for the report.
func (i Info) product() string {
	name, version := i.kind()
	return name + " " + cmp.Or(version, "(unknown version)")
}

// eviction returns the eviction policy from INFO, which is often allowed where CONFIG is denied.
func (i Info) eviction() flushstate.Eviction {
	return flushstate.NewEviction(i["maxmemory_policy"], i["maxmemory"])
}
