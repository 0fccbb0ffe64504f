package cli

import (
	"cmp"
	"crypto/tls"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A Topology is a type of Redis deployment.
type Topology string

const (
	OneServer Topology = "server"   // a single endpoint, which may be a proxy
	Sentinel  Topology = "sentinel" // a primary discovered through Sentinel
	Cluster   Topology = "cluster"  // keys sharded across several primaries
)

const (
	defaultRedis = "redis://127.0.0.1:6379"

	serverPort   = "6379"
	sentinelPort = "26379"
)

// The URL syntax for each topology.
const (
	formOneServer = "redis://[user[:password]@]host[:port][/db]"
	formSentinel  = "redis-sentinel://[user[:password]@]host[:port],host[:port]/NAME[/db]"
	formCluster   = "redis-cluster://[user[:password]@]host[:port],host[:port][/db]"
)

var forms = map[Topology]string{OneServer: formOneServer, Sentinel: formSentinel, Cluster: formCluster}

// redisURLs is the value of --redis. It collects repeated flags, so that the error can suggest listing several hosts in
// one URL.
type redisURLs []string

// String always returns the default, because the actual value may contain a password.
func (u *redisURLs) String() string { return defaultRedis }

// Set adds a URL.
func (u *redisURLs) Set(text string) error {
	*u = append(*u, text)
	return nil
}

// Type returns the name of the value in the help.
func (u *redisURLs) Type() string { return "URL" }

// A target is a parsed Redis URL.
type target struct {
	topology Topology
	hosts    []string       // addresses of the server, the Sentinels, or some nodes of the cluster
	primary  string         // the Sentinels' name for the primary
	server   *redis.Options // options for each server
	login    login          // credentials for all servers; App.target sets it
	userOnly bool           // the URL has a username but no password; App.target sets it
}

// String returns the address for display, without a password: host:port for a standalone server, and otherwise a URL.
func (t *target) String() string {
	db := ""
	if t.server.DB != 0 {
		db = "/" + strconv.Itoa(t.server.DB)
	}

	if t.topology == OneServer {
		return t.server.Addr + db
	}

	scheme := "redis-"
	if t.server.TLSConfig != nil {
		scheme = "rediss-"
	}

	text := scheme + string(t.topology) + "://" + strings.Join(t.hosts, ",")
	if t.topology == Sentinel {
		text += "/" + url.PathEscape(t.primary)
	}

	return text + db
}

// parseScheme returns the topology for a URL scheme, and the corresponding go-redis scheme for a single server. It also
// accepts other clients' schemes, such as redis+sentinel, sentinel and valkey.
func parseScheme(scheme string) (Topology, string) {
	name := strings.NewReplacer("+", "-", "valkey", "redis").Replace(strings.ToLower(scheme))
	if name == string(Sentinel) || name == string(Cluster) {
		name = "redis-" + name
	}

	base, kind, several := strings.Cut(name, "-")
	switch {
	case !several && slices.Contains([]string{"redis", "rediss", "unix"}, base):
		return OneServer, base
	case (base == "redis" || base == "rediss") && (kind == string(Sentinel) || kind == string(Cluster)):
		return Topology(kind), base
	}

	return "", ""
}

// parseRedis parses the Redis URL. Any part of a malformed URL could belong to a password, so errors quote only option
// names, and never the underlying parsers' messages.
func parseRedis(urls []string) (*target, error) {
	text := defaultRedis
	switch {
	case len(urls) == 1:
		text = urls[0]
	case len(urls) > 1:
		return nil, errMultipleURLs
	}

	scheme, rest, _ := strings.Cut(text, "://")
	topology, base := parseScheme(scheme)
	switch {
	case strings.HasPrefix(text, "$"):
		return nil, Usagef("the Redis URL is an unexpanded variable; pass its value instead (in a shell, use double quotes)")
	case strings.HasPrefix(text, `"`), strings.HasPrefix(text, "'"):
		return nil, Usagef("the Redis URL begins with a quote; remove the quotes around it (docker --env-file keeps them)")
	case topology == "":
		return nil, Usagef("the Redis URL must begin with redis://, rediss:// (TLS), unix://, redis-sentinel:// or redis-cluster://, as in %s", defaultRedis)
	case strings.Contains(rest, "://"), topology == OneServer && strings.Contains(rest[strings.LastIndexByte(rest, '@')+1:], ","):
		return nil, errMultipleURLs
	case topology == OneServer:
		options, err := parseOptions(topology, base+"://"+rest)
		if err != nil {
			return nil, err
		}

		return &target{topology: topology, hosts: []string{options.Addr}, server: options}, nil
	}

	return parseHosts(topology, base, rest)
}

var errMultipleURLs = Usagef("multiple Redis servers must share one URL: redis-cluster://host,host for Redis Cluster, or " +
	"redis-sentinel://host,host/NAME for Sentinel")

// parseHosts parses a Sentinel or cluster URL. rest is the text after "://".
func parseHosts(topology Topology, base, rest string) (*target, error) {
	t := &target{topology: topology}
	authority, tail := rest, ""
	if end := strings.IndexAny(rest, "/?#"); end >= 0 {
		authority, tail = rest[:end], rest[end:]
	}

	at := strings.LastIndexByte(authority, '@') + 1
	port := serverPort
	if topology == Sentinel {
		port = sentinelPort
	}

	for host := range strings.SplitSeq(authority[at:], ",") {
		address, ok := hostPort(strings.TrimSpace(host), port)
		if !ok {
			return nil, invalidURLError(topology)
		}

		t.hosts = append(t.hosts, address)
	}

	u, err := url.Parse(base + "://" + authority[:at] + "host" + tail)
	if err != nil || strings.Contains(u.Path, "@") || u.Fragment != "" { // the password is not escaped
		return nil, invalidURLError(topology)
	}

	if topology == Sentinel {
		if t.primary = extractPrimary(u); t.primary == "" {
			return nil, Usagef("the Sentinel URL is missing the primary's name, such as mymaster; use %s", forms[topology])
		}
	}

	t.server, err = parseOptions(topology, u.String())
	if err != nil {
		return nil, err
	}

	t.server.Addr = t.hosts[0]
	if t.server.TLSConfig != nil {
		t.server.TLSConfig.ServerName = "" // verify each host against its own name
	}

	return t, nil
}

// hostPort returns host as host:port, using port as the default. It reports false if the host is invalid.
func hostPort(host, port string) (string, bool) {
	u, err := url.Parse("redis://" + host)
	if err != nil || u.Host != host || u.Hostname() == "" {
		return "", false
	}

	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)), true
}

// primaryOptions are the query parameters that name the primary in Lettuce, go-redis and Python's redis_sentinel_url.
var primaryOptions = []string{"sentinelMasterId", "master_name", "service_name"}

// extractPrimary removes the name of the primary from a URL, and returns it.
func extractPrimary(u *url.URL) string {
	query := u.Query()
	for _, option := range primaryOptions {
		if name := query.Get(option); name != "" {
			query.Del(option)
			u.RawQuery = query.Encode()
			return name
		}
	}

	name, db, _ := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	u.Path, u.RawPath = "/"+db, ""
	return name
}

// parseOptions parses a single-server URL into go-redis options.
func parseOptions(topology Topology, rawURL string) (*redis.Options, error) {
	if hasTruncatedPassword(rawURL) {
		return nil, invalidURLError(topology)
	}

	options, err := redis.ParseURL(rawURL)
	if err == nil {
		return options, nil
	}

	if value := badValue.FindStringSubmatch(err.Error()); value != nil {
		return nil, Usagef("the option %s in the Redis URL must be a %s", value[1], value[2])
	}

	_, names, unknown := strings.Cut(err.Error(), "unexpected option: ")
	_, query, _ := strings.Cut(rawURL, "?")
	switch {
	case unknown && (strings.Contains(query, "@") || strings.Contains(query, "%40")): // the ? may be in a password
		return nil, Usagef("the Redis URL has an unknown option after the ?")
	case unknown && strings.HasPrefix(names, "ssl"):
		return nil, Usagef("the Redis URL has an unknown option after the ?: %s; remove it, and use rediss:// for TLS, --%s for a private CA, "+
			"or ?skip_verify=true to disable certificate verification", text.Line(names), caFlag)
	case names == "password", names == "auth":
		return nil, Usagef("the Redis URL has an unknown option after the ?: %s; put the password before the host, as in redis://:PASSWORD@HOST", names)
	case unknown:
		return nil, Usagef("the Redis URL has an unknown option after the ?: %s", text.Line(names))
	}

	return nil, invalidURLError(topology)
}

// hasTruncatedPassword reports whether a URL has an @ in a part that go-redis ignores: the fragment or a malformed query.
// That @ ends a password with an unescaped # or ?, whose beginning would be used and printed as the address.
func hasTruncatedPassword(rawURL string) bool {
	rest, fragment, _ := strings.Cut(rawURL, "#")
	if strings.Contains(fragment, "@") {
		return true
	}

	_, query, _ := strings.Cut(rest, "?")
	_, err := url.ParseQuery(query)
	return err != nil && strings.Contains(query, "@")
}

// badValue matches go-redis's error for an invalid option value. The captured name is safe to print, because it comes
// from go-redis rather than from the user.
var badValue = regexp.MustCompile(`^redis: invalid ([a-z]+_[a-z_]+) (number|duration|boolean)`)

func invalidURLError(topology Topology) error {
	return Usagef("invalid Redis URL; use %s. "+
		"Percent-encode the password (%%2F for /, %%23 for #, %%3F for ?, %%40 for @), or set "+envPassword+" instead", forms[topology])
}

// FormatURL returns the Redis URL for a topology, address and TLS configuration.
func FormatURL(kind Topology, address string, config *tls.Config) string {
	scheme := "redis"
	if config != nil {
		scheme = "rediss"
	}

	if kind != OneServer {
		scheme += "-" + string(kind)
	}

	if config != nil && config.InsecureSkipVerify {
		return scheme + "://" + address + "?skip_verify=true"
	}

	return scheme + "://" + address
}
