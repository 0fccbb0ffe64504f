package sqlopen

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A server is a database on the network, as its URL describes it.
type server struct {
	scheme      string
	user        string
	addresses   []string      // host:port, or the path of a socket; only PostgreSQL can have several
	name        string        // of the database
	options     options       // as the user has written them, without those for the fields above and the password
	connectTime time.Duration // that the URL allows for trying all addresses

	postgres postgresOptions
	mysql    mysqlOptions
}

// String returns the URL without the password and the options.
func (s *server) String() string {
	hosts := make([]string, len(s.addresses))
	for i, address := range s.addresses {
		hosts[i] = strings.NewReplacer("%", "%25", "/", "%2F", " ", "%20").Replace(address)
		if strings.HasPrefix(address, "/") { // only the last colon of a socket can begin a port
			hosts[i] = strings.Replace(hosts[i], ":", "%3A", max(0, strings.Count(address, ":")-1))
		}
	}

	path := url.URL{Path: "/" + s.name}
	return s.scheme + "://" + url.User(s.user).String() + "@" + strings.Join(hosts, ",") + path.EscapedPath()
}

// urlParts are the pieces of a URL, decoded but not yet interpreted. Any of them can be empty.
type urlParts struct {
	scheme, user, password string
	hosts                  string // as written: with commas, ports and escapes
	name                   string
	options                options
	isJDBC                 bool
}

// parseServer reads the URL of a server. Errors repeat no part of it except the names of options: the
// text before them may be a password with a mistake.
func parseServer(kind sqlfence.Dialect, text string, split func(string) (urlParts, error)) (Database, error) {
	parts, err := split(text)
	given := parts.options
	if err == nil {
		err = parts.moveLoginOutOfOptions()
	}

	if err == nil && parts.hasStrayPassword() {
		err = errors.New("misplaced password or URL (give each option a value, and separate options with & in a URL or spaces in a NAME=VALUE list)")
	}

	if err != nil {
		return Database{}, fmt.Errorf("%w: %w; use %s", ErrURL, err, form(kind))
	}

	read := readMySQL
	if kind == sqlfence.Postgres {
		read = readPostgres
	}

	s, err := read(parts)
	var refused optionErrors
	mayBeInPassword := func(e optionError) bool { return given.mayBeInPassword(e.name) }
	switch {
	case errors.As(err, &refused) && slices.ContainsFunc(refused, mayBeInPassword):
		return Database{}, fmt.Errorf("%w: invalid option (not shown, because it may be part of the password): check the options, and %s", ErrURL, escapeHint)
	case refused != nil:
		return Database{}, fmt.Errorf("%w: %w", ErrURL, err)
	case err != nil:
		return Database{}, fmt.Errorf("%w: %w; use %s", ErrURL, err, form(kind))
	}

	return Database{kind: kind, limits: usual, server: s, password: parts.password}, nil
}

func form(kind sqlfence.Dialect) string {
	switch kind {
	case sqlfence.Postgres:
		return "postgres://USER:PASSWORD@HOST:PORT/DATABASE"
	case sqlfence.MariaDB:
		return "mariadb://USER:PASSWORD@HOST:PORT/DATABASE"
	}

	return "mysql://USER:PASSWORD@HOST:PORT/DATABASE"
}

// trimPasted removes the spaces and the quotes that come along when a URL is copied from a console or a .env file.
func trimPasted(text string) string {
	text = strings.TrimSpace(text)
	for _, quote := range []string{`"`, `'`} {
		if len(text) > 1 && strings.HasPrefix(text, quote) && strings.HasSuffix(text, quote) {
			return text[1 : len(text)-1]
		}
	}

	return text
}

// schemes has the scheme that Lockkeeper shows for each one that it reads.
var schemes = map[string]string{
	"postgres": "postgres", "postgresql": "postgresql", "pgsql": "postgres", "postgis": "postgres",
	"mysql": "mysql", "mysql2": "mysql", "trilogy": "mysql", "mariadb": "mariadb",
}

// cutScheme returns the scheme of a server's URL without the name of a driver, as in jdbc:mysql or postgresql+psycopg2,
// or "" for any other scheme.
func cutScheme(text string) (scheme, rest string) {
	scheme, rest, _ = strings.Cut(strings.TrimPrefix(text, "jdbc:"), ":")
	scheme, _, _ = strings.Cut(strings.ToLower(scheme), "+")
	return schemes[scheme], rest
}

// kindOfScheme returns the kind of server that a URL names, or 0.
func kindOfScheme(text string) sqlfence.Dialect {
	switch scheme, _ := cutScheme(text); scheme {
	case "":
		return 0
	case "mysql":
		return sqlfence.MySQL
	case "mariadb":
		return sqlfence.MariaDB
	}

	return sqlfence.Postgres
}

const escapeHint = "percent-encode special characters in names and passwords as %XX"

var errUnreadable = errors.New("invalid syntax (" + escapeHint + ")")

// splitURL cuts a URL into its pieces. Package net/url can't, because it knows neither several hosts nor a socket.
// The password ends at the last @ before the path, so it may contain an @, for which libpq would end it early.
func splitURL(text string) (p urlParts, err error) {
	p.isJDBC = strings.HasPrefix(text, "jdbc:")
	p.scheme, text = cutScheme(text)
	text, hasSlashes := strings.CutPrefix(text, "//")
	authority, _, _ := strings.Cut(text, "/")
	at := strings.LastIndexByte(authority, '@')
	p.user, p.password, _ = strings.Cut(authority[:max(at, 0)], ":")
	text, query, _ := strings.Cut(strings.TrimSuffix(text[at+1:], "#"), "?")
	p.hosts, p.name, _ = strings.Cut(text, "/")
	switch {
	case !hasSlashes, strings.Contains(p.name, "@") && (at < 0 || strings.Contains(p.name, "/")): // a password may have a /
		return p, errUnreadable
	case strings.Contains(p.name, "/"):
		return p, errors.New("more than one path segment after the host")
	case strings.Contains(text+query, "#"):
		return p, errors.New("a # must be encoded as %23")
	}

	for pair := range strings.SplitSeq(query, "&") {
		if name, value, _ := strings.Cut(pair, "="); pair != "" {
			p.options = append(p.options, option{name, value})
		}
	}

	pieces := []*string{&p.user, &p.password, &p.name}
	for i := range p.options {
		pieces = append(pieces, &p.options[i].name, &p.options[i].value)
	}

	for _, piece := range pieces {
		if *piece, err = url.PathUnescape(*piece); err != nil {
			return p, errUnreadable
		}
	}

	if strings.ContainsRune(p.user+p.name, 0) {
		return p, errors.New("a name contains a NUL byte")
	}

	return p, nil
}

// The form "host=db dbname=app" of libpq:
// https://www.postgresql.org/docs/current/libpq-connect.html#LIBPQ-CONNSTRING-KEYWORD-VALUE
var (
	keywordStart = regexp.MustCompile(`^[a-z_]+\s*=`)
	keywordPair  = regexp.MustCompile(`(?s)^(\w+)\s*=\s*(?:'((?:[^'\\]|\\.)*)'|((?:[^'\s\\]|\\.)(?:[^\s\\]|\\.)*)|$)\s*`)
	escapedByte  = regexp.MustCompile(`(?s)\\(.)`)
)

// splitKeywords cuts that form into its options.
func splitKeywords(text string) (urlParts, error) {
	p := urlParts{scheme: "postgres"}
	for text != "" {
		pair := keywordPair.FindStringSubmatch(text)
		if pair == nil {
			return p, errors.New("invalid NAME=VALUE list (put values that contain spaces in single quotes)")
		}

		p.options = append(p.options, option{pair[1], escapedByte.ReplaceAllString(pair[2]+pair[3], "$1")})
		text = text[len(pair[0]):]
	}

	return p, nil
}

// moveLoginOutOfOptions lets the options for the user, the password and the database replace these parts, as in libpq.
func (p *urlParts) moveLoginOutOfOptions() error {
	for _, o := range p.options {
		switch o.name {
		case "user":
			p.user = o.value
		case "password":
			p.password = o.value
		case "dbname", "database":
			p.name = o.value
		}

		if strings.ContainsRune(o.name+o.value, 0) {
			return errors.New("an option contains a NUL byte")
		}
	}

	p.options = p.options.without("user", "password", "dbname", "database")
	return nil
}

var strayPassword = regexp.MustCompile(`(?i)(password|pwd)\s*=|://`)

// hasStrayPassword reports whether a wrong separator has left a password in a part that messages show.
func (p *urlParts) hasStrayPassword() bool {
	return strayPassword.MatchString(p.user+" "+p.hosts+" "+p.name) ||
		slices.ContainsFunc(p.options.without("sslpassword"), func(o option) bool { return strayPassword.MatchString(o.value) })
}
