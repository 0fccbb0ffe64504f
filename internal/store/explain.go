package store

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"

	"github.com/go-sql-driver/mysql"

	"github.com/lockkeeper/lockkeeper/sqlfence"
)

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
		if d.server.mysql.tlsMode == tlsUnset || d.server.mysql.tlsMode == tlsDisabled {
			return login + "; if the server demands TLS, add ?tls=true"
		}
		return login + "; if the server demands a certificate of the client, add ssl-cert=FILE&ssl-key=FILE"
	case "28000":
		if strings.Contains(err.Error(), "client certificate") {
			return "the server demands a certificate of the client: add sslcert=FILE&sslkey=FILE"
		}
		if mode := d.server.options.get("sslmode"); mode == "disable" {
			return login + "; if the server demands TLS, write sslmode=require"
		}
		return login
	case "28P01", "1698":
		return login
	case "3D000", "1049":
		return "the server has no such database: create it"
	case "1044", "42501":
		return "the user has no right to the database: grant it"
	case "53300", "1040", "1203", "1226":
		return "the server has too many connections: raise its limit, or close others"
	case "57P03":
		return "the server is starting or stopping: try again in a moment"
	case "":
		return d.reasonOfNetwork(err)
	}
	if reason := poolerOutage(err); reason != "" {
		return reason
	}
	if refusesSetting(err) {
		return "the server refuses a setting of the session: remove it from the URL, from PGOPTIONS or from the service file, and behind a pooler set it with ALTER ROLE"
	}
	return "the server refuses the connection"
}

// poolerOutage returns why PgBouncer temporarily can't serve a client, or "" for any other error. Only the message tells,
// because PgBouncer sends the same SQLSTATE for a wrong password or database name.
func poolerOutage(err error) string {
	if ErrorCode(err) != "08P01" {
		return ""
	}
	mentions := func(phrases ...string) bool {
		return slices.ContainsFunc(phrases, func(phrase string) bool { return strings.Contains(err.Error(), phrase) })
	}
	switch {
	case mentions("no more connections allowed", "connections exceeded", "too many"):
		return "the pooler has no free connection: raise its limit, or close other connections"
	case mentions("server_login_retry", "cannot connect to server", "query_wait_timeout", "client_login_timeout", "server conn crashed",
		"the database system is", "shutting down", "is disabled"):
		return "the pooler can't get a connection to the database: check that the database is up"
	}
	return ""
}

// IsDown reports whether Open has failed for a reason that can pass while the URL stays: the server can't be reached,
// is starting or stopping, or has no free connection. The same goes for a pooler in front of it.
func IsDown(err error) bool {
	switch ErrorCode(err) {
	case "57P01", "57P03", "53300", "1040", "1053":
		return true
	case "":
		isCut := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, driver.ErrBadConn) || errors.Is(err, mysql.ErrInvalidConn)
		var failed *net.OpError
		isOfNetwork := errors.As(err, &failed) && failed.Op != "remote error" // that is a refusal of TLS
		return isCut || isOfNetwork || errors.As(err, new(*net.DNSError)) || errors.Is(err, context.DeadlineExceeded)
	}
	return poolerOutage(err) != ""
}

func (d Database) reasonOfNetwork(err error) string {
	var (
		unknown  *net.DNSError
		noTLS    tls.RecordHeaderError
		ofSystem syscall.Errno
	)
	text := err.Error()
	switch {
	case errors.Is(err, context.Canceled):
		return "interrupted"
	case errors.As(err, &unknown):
		return "the name of the host can't be resolved: check it"
	case errors.As(err, new(x509.HostnameError)):
		return "the server's certificate is not trusted, because it is for another name: connect by that name, or check only its authority with " + d.tlsWords().verifyCA
	case errors.As(err, new(x509.CertificateInvalidError)):
		return "the server's certificate is not trusted: check its dates, and the clock of this machine"
	case errors.As(err, new(*tls.CertificateVerificationError)), errors.As(err, new(x509.UnknownAuthorityError)):
		words := d.tlsWords()
		return "the server's certificate is not trusted: name the file of its authority with " + words.caFile + "; or write " + words.unverified +
			" and no such file, which checks nothing, so that anybody on the network could pose as the server"
	case strings.Contains(text, "certificate required"):
		return "the server demands a certificate of the client: add " + d.tlsWords().clientFiles
	case strings.Contains(text, "channel binding"), strings.Contains(text, "channel_binding"):
		return "the URL demands channel binding, which needs TLS and a login by SCRAM: set these up, or leave channel_binding out"
	case errors.Is(err, syscall.ENOENT):
		return "there is no such socket: check its path, and whether the server runs"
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
	return "the connection has failed: check that host and port are those of a " + d.kind.String() + " server"
}

// tlsWords has the options for TLS of one kind of database, as a remedy names them.
type tlsWords struct{ caFile, verifyCA, unverified, clientFiles string }

func (d Database) tlsWords() tlsWords {
	if d.kind == sqlfence.Postgres {
		return tlsWords{"sslrootcert=FILE", "sslmode=verify-ca", "sslmode=require", "sslcert=FILE&sslkey=FILE"}
	}
	return tlsWords{"ssl-ca=FILE", "ssl-mode=VERIFY_CA", "ssl-mode=REQUIRED", "ssl-cert=FILE&ssl-key=FILE"}
}

func isTimeout(err error) bool {
	var e net.Error
	return errors.As(err, &e) && e.Timeout()
}
