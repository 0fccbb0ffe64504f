package sqlopen

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// postgresOptions are the options of a URL, sorted by who acts on them.
type postgresOptions struct {
	head      string  // of the URL for pgx: all before the options, without the password
	forDriver options // in the words of libpq

	isPooler   bool
	searchPath string            // "" is the role's own
	limits     map[string]string // the settings of postgresParams that the URL makes stricter
	settings   options           // the other settings of the session in the option "options"
	needsTLS13 bool
}

// noFiles keeps pgx from reading certificates, which a machine that only looks at a job may lack.
var noFiles = options{{"sslrootcert", ""}, {"sslcert", ""}, {"sslkey", ""}}

// hostTimeout is the time for each of several hosts, unless the URL has connect_timeout. Without it, a silent host would
// hide the next one.
const hostTimeout = 5 * time.Second

// readPostgres lets pgx read a URL, after it has translated the options that libpq does not have.
func readPostgres(parts urlParts) (*server, error) {
	errs := parts.options.checkRepeats()
	o := postgresOptions{limits: make(map[string]string)}
	enablesSSL := func(given option) bool { return given.key() == "ssl" && strings.EqualFold(given.value, "true") }
	if parts.isJDBC && slices.ContainsFunc(parts.options, enablesSSL) && parts.options.get("sslmode") == "" {
		// Unlike libpq, that driver then checks the certificate: https://jdbc.postgresql.org/documentation/ssl/
		parts.options = parts.options.with(option{"sslmode", "verify-full"})
	}

	for _, given := range parts.options {
		errs = append(errs, o.add(given))
	}

	o.head = "postgres://" + url.User(parts.user).String() + "@" + withDefaultPort(parts) + "/" + url.PathEscape(parts.name)
	cfg, err := pgx.ParseConfig(o.head + o.forDriver.with(noFiles...).query())
	if err != nil {
		errs = append(errs, o.findMistakes()...)
		return nil, cmp.Or(joinOptionErrors(errs), errors.New("invalid host or port ("+escapeHint+")"))
	}

	for _, given := range o.forDriver {
		errs = append(errs, checkKnownToDriver(cfg, given))
	}

	if err := joinOptionErrors(errs); err != nil {
		return nil, err
	}

	s := &server{
		scheme: parts.scheme, user: cfg.User, addresses: addressesOf(&cfg.Config), name: cmp.Or(cfg.Database, cfg.User),
		options: parts.options.without("host", "port"), postgres: o,
	}
	s.connectTime = cmp.Or(cfg.ConnectTimeout, hostTimeout) * time.Duration(len(s.addresses))
	return s, nil
}

// checkKnownToDriver rejects an option that pgx doesn't know. It would send that as a session setting, which a pooler
// may ignore.
func checkKnownToDriver(cfg *pgx.ConnConfig, given option) error {
	_, isSetting := cfg.RuntimeParams[given.name]
	if isSetting && !slices.Contains([]string{"application_name", "options", "timezone"}, given.name) {
		return given.refuseUnknown()
	}

	return nil
}

// withDefaultPort returns the hosts of a URL. One that has a user, a host and a database is complete, so PGPORT must not
// lead it to another server.
func withDefaultPort(parts urlParts) string {
	host := strings.TrimSuffix(parts.hosts, ":")
	hasPort := strings.LastIndexByte(host, ':') > strings.LastIndexByte(host, ']')
	isSocket := strings.HasPrefix(strings.ToUpper(host), "%2F")
	if host == "" || parts.user == "" || parts.name == "" || hasPort || isSocket || strings.Contains(host, ",") || parts.options.get("service") != "" {
		return parts.hosts
	}

	return host + ":5432"
}

func addressesOf(cfg *pgconn.Config) []string {
	addresses := []string{joinHostPort(cfg.Host, cfg.Port)}
	for _, next := range cfg.Fallbacks {
		addresses = append(addresses, joinHostPort(next.Host, next.Port))
	}

	return slices.Compact(addresses) // pgx lists a host twice if it tries it with and without TLS
}

func joinHostPort(host string, port uint16) string {
	if strings.HasPrefix(host, "/") { // the folder of a socket, whose colons need no brackets
		return host + ":" + strconv.Itoa(int(port))
	}

	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}

// findMistakes says why pgx refuses a URL. The error of pgx would repeat the URL, any part of which can be a piece of a
// password, so findMistakes shows pgx one option at a time.
func (o *postgresOptions) findMistakes() (errs []error) {
	service := slices.DeleteFunc(slices.Clone(o.forDriver), func(given option) bool { return !strings.HasPrefix(given.name, "service") })
	if _, err := pgx.ParseConfig("postgres://" + service.with(noFiles...).query()); err != nil {
		return []error{errors.New("invalid service definition or environment variable such as PGSSLMODE (" + causeOf(err) + ")")}
	}

	for _, given := range o.forDriver.without("host", "port", "service") {
		cfg, err := pgx.ParseConfig("postgres://" + options{given}.with(noFiles...).query())
		if err != nil {
			errs = append(errs, given.refuse("has an invalid value"))
			continue
		}

		errs = append(errs, checkKnownToDriver(cfg, given))
	}

	return errs
}

// causeOf returns an error of pgx.ParseConfig without the URL.
func causeOf(err error) string {
	_, cause, _ := strings.Cut(err.Error(), "`: ")
	return cause
}

// add takes in an option. Those that it does not name go to pgx. The options of libpq are in
// https://www.postgresql.org/docs/current/libpq-connect.html#LIBPQ-PARAMKEYWORDS.
func (o *postgresOptions) add(given option) error {
	switch given.key() {
	case "pooler", "pgbouncer":
		isPooler, err := given.isTrue()
		o.isPooler = o.isPooler || isPooler
		return err
	case "supa", "workaround": // marks in the URLs that Vercel gets from Supabase
	case "schema":
		return o.setSearchPath(given, pgx.Identifier{given.value}.Sanitize())
	case "searchpath", "currentschema", "schemasearchpath":
		return o.setSearchPath(given, given.value)
	case "options":
		return o.addServerArguments(given)
	case "applicationname":
		o.pass("application_name", given.value)
	case "timezone":
		o.pass("timezone", given.value)
	case "keepalives", "keepalivesidle", "keepalivesinterval", "keepalivescount", "tcpusertimeout", "sockettimeout",
		"fallbackapplicationname", "loadbalancehosts", "sslcompression": // hints for which pgx and this package have their own choices
	case "targetsessionattrs":
		if !slices.Contains([]string{"any", "read-write", "primary", "prefer-standby"}, given.value) {
			return given.refuse("must allow the primary, because flush jobs write to it: set it to read-write")
		}
	case "defaultqueryexecmode":
		if given.value == "simple_protocol" {
			return given.refuse("would interpolate values into SQL statements: set it to exec")
		}

		o.pass(given.name, given.value)
	case "ssl", "requiressl", "sslmode", "sslaccept", "gssencmode", "sslminprotocolversion":
		return o.addSecurity(given)
	case "sslrootcert", "sslcert", "sslkey":
		o.pass(given.key(), given.value)
	case "sslnegotiation", "sslcertmode", "sslsni":
		o.pass(given.key(), strings.ToLower(given.value))
	case "channelbinding":
		o.pass("channel_binding", strings.ToLower(given.value))
	default:
		isSetting, err := o.addSetting(given)
		if err != nil || isSetting || given.isForApplication() {
			return err
		}

		o.pass(given.name, given.value)
	}

	return nil
}

func (o *postgresOptions) setSearchPath(given option, path string) error {
	if o.searchPath != "" && strings.Trim(o.searchPath, `"`) != strings.Trim(path, `"`) {
		return given.refuse("conflicts with the schemas in an earlier option: remove one of them")
	}

	o.searchPath = path
	return nil
}

func (o *postgresOptions) pass(name, value string) {
	o.forDriver = o.forDriver.with(option{name, value})
}

// sslModes are the values of sslmode, the strictest last.
var sslModes = []string{"disable", "allow", "prefer", "require", "verify-ca", "verify-full"}

// addSecurity takes in an option for encryption. If several of them name a mode, the strictest counts.
func (o *postgresOptions) addSecurity(given option) error {
	mode := strings.ToLower(given.value)
	switch key := given.key(); {
	case key == "gssencmode" && (mode == "disable" || mode == "prefer"):
		return nil
	case key == "gssencmode":
		return given.refuse("requires GSSAPI encryption, which the driver does not support: use sslmode=verify-full instead")
	case key == "sslminprotocolversion" && slices.Contains([]string{"tlsv1", "tlsv1.1", "tlsv1.2", "tlsv1.3"}, mode):
		o.needsTLS13 = mode == "tlsv1.3" // Go accepts nothing before 1.2
		return nil
	case key == "sslminprotocolversion":
		return given.refuse("must be one of TLSv1.2, TLSv1.3")
	case key == "sslaccept" && mode == "strict":
		mode = "verify-full"
	case key == "sslaccept" && mode == "accept_invalid_certs":
		return nil
	case key == "sslaccept":
		return given.refuse("must be one of strict, accept_invalid_certs")
	case mode == "no-verify": // of node-postgres
		mode = "require"
	case key != "sslmode" && !slices.Contains(sslModes, mode): // asyncpg has the modes in ssl
		isOn, err := given.isTrue()
		if err != nil || !isOn {
			return err
		}

		mode = "require"
	case !slices.Contains(sslModes, mode):
		return given.refuse("must be one of " + strings.Join(sslModes, ", "))
	}

	if slices.Index(sslModes, mode) > slices.Index(sslModes, o.forDriver.get("sslmode")) {
		o.pass("sslmode", mode)
	}

	return nil
}

// serverArgument matches -c NAME=VALUE or --NAME=VALUE in the option "options".
var serverArgument = regexp.MustCompile(`(?:^|\s)(?:-c\s*|--)([\w.-]+)=((?:[^\s\\]|\\.)*)`)

// addServerArguments takes in the option "options", whose settings follow the same rules as options of their own.
func (o *postgresOptions) addServerArguments(given option) error {
	arguments := strings.NewReplacer("+-c+", " -c ", "-c+", "-c ").Replace(given.value) // some frameworks write a space as +
	var refusal error
	rest := serverArgument.ReplaceAllStringFunc(arguments, func(argument string) string {
		match := serverArgument.FindStringSubmatch(argument)
		setting := option{match[1], escapedByte.ReplaceAllString(match[2], "$1")}
		if key := setting.key(); key == "searchpath" || key == "applicationname" {
			refusal = cmp.Or(refusal, o.add(setting))
			return ""
		}

		isTaken, err := o.addSetting(setting)
		refusal = cmp.Or(refusal, err)
		if isTaken {
			return ""
		}

		o.settings = o.settings.with(option{strings.ReplaceAll(setting.name, "-", "_"), setting.value})
		return argument
	})
	if rest = strings.TrimSpace(rest); rest != "" {
		o.pass("options", rest)
	}

	return refusal
}

// addSetting takes in a setting of the session on which the flush relies, and returns false for any other.
func (o *postgresOptions) addSetting(given option) (isTaken bool, err error) {
	name := strings.ReplaceAll(strings.ToLower(given.name), "-", "_")
	ours, isLimit := postgresParams(usual)[name]
	switch {
	case name == "client_encoding", name == "charset", name == "encoding":
		return true, given.checkUTF8()
	case name == "default_transaction_read_only":
		if isOn, err := given.isTrue(); err != nil || isOn {
			return true, given.refuse("would prevent the flush job from writing: remove it")
		}

		return false, nil
	case name == "session_replication_role", name == "replication":
		return true, given.refuse("would disable triggers and rules, or restrict SQL statements: remove it")
	case !isLimit:
		return false, nil
	}

	longest := parseMilliseconds(ours)
	if limit := parseMilliseconds(given.value); !strings.HasSuffix(name, "timeout") || limit <= 0 || limit > longest {
		return true, given.refuse("would override a limit that keeps a stalled worker from holding row locks (Lockkeeper sets it to " + ours +
			"): remove it")
	}

	o.limits[name] = given.value
	return true, nil
}

// parseMilliseconds reads the value of a timeout, or returns 0: https://www.postgresql.org/docs/current/config-setting.html
func parseMilliseconds(value string) time.Duration {
	if _, err := strconv.Atoi(value); err == nil {
		value += "ms"
	}

	d, _ := time.ParseDuration(strings.Replace(value, "min", "m", 1))
	return d
}
