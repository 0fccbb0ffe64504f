package store

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A server has the parts of a URL that names a database on the network.
type server struct {
	scheme   string
	user     string
	password string
	host     string
	port     int
	name     string // of the database
	tls      string // sslmode of PostgreSQL, tls of MySQL; "" is the driver's default
	pooler   bool   // PostgreSQL is behind a pooler that shares sessions

	passwordSource PasswordSource // replaces the password; nil is none
}

func (s server) address() string { return net.JoinHostPort(s.host, strconv.Itoa(s.port)) }

func (s server) String() string {
	u := url.URL{Scheme: s.scheme, User: url.User(s.user), Host: s.address(), Path: s.name}
	return u.String()
}

// usual are the limits of a session.
var usual = limits{idle: 5 * time.Second, lock: 5 * time.Second, mysqlLock: time.Second, statement: time.Minute}

// parseServer reads the URL of a server. Errors repeat no part of it except the names of options: the
// text before them may be a password with a mistake.
func parseServer(kind sqlfence.Dialect, text string) (Database, error) {
	u, err := url.Parse(text)
	if err != nil {
		return Database{}, fmt.Errorf("%w: it can't be read: write %s; in a name or a password "+
			"anything but letters, digits and -._~ is written as %%XX", ErrURL, form(kind))
	}
	name := strings.TrimPrefix(u.Path, "/")
	port, hasPort := defaultPort(kind), u.Port() != ""
	if hasPort {
		port, _ = strconv.Atoi(u.Port()) // a port with too many digits is out of range
	}
	var problem string
	switch {
	case u.User.Username() == "":
		problem = "no user"
	case u.Hostname() == "":
		problem = "no host"
	case strings.Contains(u.Host, ","):
		problem = "several hosts"
	case port < 1 || port > 65535:
		problem = "the port is not between 1 and 65535"
	case name == "":
		problem = "no database name"
	case strings.Contains(u.EscapedPath()[1:], "/"):
		problem = "more than one name after the host"
	case strings.ContainsRune(u.User.Username()+name, 0):
		problem = "a name with a zero byte"
	case u.Fragment != "":
		problem = "a # has to be written as %23"
	}
	if problem != "" {
		return Database{}, fmt.Errorf("%w: %s: write %s", ErrURL, problem, form(kind))
	}
	password, _ := u.User.Password()
	d := Database{kind: kind, limits: usual, server: server{
		scheme: strings.ToLower(u.Scheme), user: u.User.Username(), password: password,
		host: u.Hostname(), port: port, name: name,
	}}
	if err := d.server.options(kind, u.RawQuery); err != nil {
		return Database{}, fmt.Errorf("%w: %w", ErrURL, err)
	}
	return d, nil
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

func defaultPort(kind sqlfence.Dialect) int {
	if kind == sqlfence.Postgres {
		return 5432
	}
	return 3306
}

var (
	sslModes  = []string{"disable", "allow", "prefer", "require", "verify-ca", "verify-full"}
	tlsModes  = []string{"false", "preferred", "skip-verify", "true"}
	yesAndNo  = []string{"true", "false"}
	ofServers = map[sqlfence.Dialect]map[string][]string{
		sqlfence.Postgres: {"sslmode": sslModes, "pooler": yesAndNo},
		sqlfence.MySQL:    {"tls": tlsModes},
		sqlfence.MariaDB:  {"tls": tlsModes},
	}
)

// options reads the options after the ?.
func (s *server) options(kind sqlfence.Dialect, query string) error {
	values, err := url.ParseQuery(query)
	if err != nil {
		return errors.New("the options after ? can't be read")
	}
	known := ofServers[kind]
	for option, given := range values {
		allowed, ok := known[option]
		switch {
		case !ok:
			names := make([]string, 0, len(known))
			for name := range known {
				names = append(names, name)
			}
			slices.Sort(names)
			return fmt.Errorf("unknown option %q; %s has %s", option, kind, strings.Join(names, ", "))
		case len(given) > 1:
			return fmt.Errorf("the option %s is there twice", option)
		case !slices.Contains(allowed, given[0]):
			return fmt.Errorf("the option %s is one of %s", option, strings.Join(allowed, ", "))
		case option == "pooler":
			s.pooler = given[0] == "true"
		default:
			s.tls = given[0]
		}
	}
	return nil
}

// limitPool limits the connections to a server. The pool closes idle ones before the server does.
func limitPool(db *sql.DB, idle time.Duration) *sql.DB {
	db.SetMaxOpenConns(conns)
	db.SetMaxIdleConns(conns)
	db.SetConnMaxIdleTime(idle * 3 / 5)
	return db
}

// explain adds the reason for a failed connection, and what to do.
func (d Database) explain(err error) error {
	return fmt.Errorf("database %s: %s: %w", d, d.reason(err), err)
}

func (d Database) reason(err error) string {
	const login = "the server refuses the user or the password: check both, and from where the user may connect"
	switch ErrorCode(err) {
	case "3159":
		return "the server demands TLS: add ?tls=true"
	case "1045": // also from a MariaDB that demands TLS
		if d.server.tls == "" || d.server.tls == "false" {
			return login + "; if the server demands TLS, add ?tls=true"
		}
		return login
	case "28P01", "28000", "1698":
		return login
	case "3D000", "1049":
		return "the server has no such database: create it"
	case "1044", "42501":
		return "the user has no right to the database: grant it"
	case "53300", "1040", "1203", "1226":
		return "the server has too many connections: raise its limit, or close others"
	case "57P03":
		return "the server is starting or stopping: try again in a moment"
	case "42704", "08P01", "0A000": // the last one is from RDS Proxy
		return "the server refuses a setting of the session: behind a pooler, add ?pooler=true"
	case "":
		return d.reasonOfNetwork(err)
	}
	return "the server refuses the connection"
}

// IsDown reports whether Open has failed for a reason that can pass while the URL stays: the server can't be reached,
// is starting or stopping, or has no free connection.
func IsDown(err error) bool {
	switch ErrorCode(err) {
	case "57P03", "53300", "1040", "1053":
		return true
	case "":
		isCut := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, driver.ErrBadConn) || errors.Is(err, mysql.ErrInvalidConn)
		var failed *net.OpError
		isOfNetwork := errors.As(err, &failed) && failed.Op != "remote error" // that is a refusal of TLS
		return isCut || isOfNetwork || errors.As(err, new(*net.DNSError)) || errors.Is(err, context.DeadlineExceeded)
	}
	return false
}

func (d Database) reasonOfNetwork(err error) string {
	var (
		unknown  *net.DNSError
		badCert  *tls.CertificateVerificationError
		badName  x509.HostnameError
		noTLS    tls.RecordHeaderError
		ofSystem syscall.Errno
	)
	text := err.Error()
	switch {
	case errors.Is(err, context.Canceled):
		return "interrupted"
	case errors.As(err, &unknown):
		return "the name of the host can't be resolved: check it"
	case errors.As(err, &badCert), errors.As(err, &badName):
		return "the server's certificate is not trusted: check its authority and its name"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "nothing listens there: check host and port, and whether the server runs"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, syscall.ETIMEDOUT), isTimeout(err):
		return "no answer in time: check host and port, and whether a firewall is in between"
	case strings.Contains(text, "read only connection"): // from pgx, which may have tried TLS before
		return "the database is read-only here: name the primary, not a replica, or end its read-only mode (default_transaction_read_only)"
	case errors.As(err, &noTLS), errors.Is(err, mysql.ErrNoTLS), strings.Contains(text, "refused TLS"):
		return "the server does not speak TLS, which the URL asks for: set it up there, or ask for none"
	case errors.As(err, &ofSystem):
		return "the server can't be reached"
	}
	return "can't be connected to"
}

func isTimeout(err error) bool {
	var e net.Error
	return errors.As(err, &e) && e.Timeout()
}
