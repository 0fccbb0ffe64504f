package sqlopen

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// explain adds the reason for a failed connection, and what to do.
func (d Database) explain(err error) error {
	return fmt.Errorf("database %s: %s: %w", d, d.reason(err), driverError{err})
}

// A driverError omits the misleading parts of pgx's errors: the nil error in its report of an unexpected message, and
// attempts with TLS that the URL allows a server to decline.
type driverError struct{ error }

var declinedTLS = regexp.MustCompile(`\n\t.*: tls error: server refused TLS connection`)

func (e driverError) Error() string {
	text := strings.ReplaceAll(e.error.Error(), ": %!w(<nil>)", "")
	if triedOnlyTLS(e.error) {
		return text
	}

	return declinedTLS.ReplaceAllString(text, "")
}

func (e driverError) Unwrap() error { return e.error }

// A driverErrorConnector returns a driverError when a pool reconnects, because those errors don't pass through explain.
type driverErrorConnector struct{ driver.Connector }

func (c driverErrorConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, driverError{err}
	}

	return conn, nil
}

func (d Database) reason(err error) string {
	const login = "authentication failed: check the username, the password and the hosts that the user may connect from"
	switch sqlerr.Code(err) {
	case "3159":
		return "the server requires TLS: add ?tls=true"
	case "1045": // also from a MariaDB that demands TLS
		if !d.server.mysql.usesTLS() {
			return login + "; if the server requires TLS, add ?tls=true"
		}

		return login + "; if the server requires a client certificate, add ssl-cert=FILE&ssl-key=FILE"
	case "28000":
		if strings.Contains(err.Error(), "client certificate") {
			return "the server requires a client certificate: add sslcert=FILE&sslkey=FILE"
		}

		if mode := d.server.postgres.forDriver.get("sslmode"); mode == "disable" {
			return login + "; if the server requires TLS, use sslmode=require"
		}

		return login
	case "28P01", "1698":
		return login
	case "3D000", "1049":
		return "no such database: check its name, or create it"
	case "1044", "42501":
		return "permission denied: grant the user access to the database"
	case "53300", "1040":
		return "the server has too many connections: raise its connection limit"
	case "1203":
		return "the user has too many connections: raise max_user_connections"
	case "1226":
		return "the user has reached a resource limit: raise it with ALTER USER"
	case "57P03":
		return "the server is starting or stopping: try again in a moment"
	case "3032":
		return "the server is offline for maintenance: wait, or set offline_mode to OFF"
	case "":
		return d.reasonOfNetwork(err)
	}

	if reason := findProxyOutage(err); reason != "" {
		return reason
	}

	if refusesSetting(err) {
		return "the server rejected a session setting: remove it from the URL, PGOPTIONS or service file (behind a pooler, set it with ALTER ROLE on a dedicated role)"
	}

	return "the server rejected the connection"
}

// IsDown reports whether Open has failed for a reason that can pass while the URL stays: the server can't be reached,
// is starting or stopping, or has no free connection for this user. The same goes for a pooler in front of it, and
// for an SQLite file that another program has locked.
func IsDown(err error) bool {
	if isBusy(err) {
		return true
	}

	switch sqlerr.Code(err) {
	case "57P01", "57P03", "53300", "1040", "1053", "1203", "1226", "3032":
		return true
	case "":
		isCut := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, driver.ErrBadConn) || errors.Is(err, mysql.ErrInvalidConn)
		var failed *net.OpError
		isOfNetwork := errors.As(err, &failed) && failed.Op != "remote error" // that is a refusal of TLS
		return isCut || isOfNetwork || errors.As(err, new(*net.DNSError)) || errors.Is(err, context.DeadlineExceeded)
	}

	return findProxyOutage(err) != ""
}

func (d Database) reasonOfNetwork(err error) string {
	text := err.Error()
	switch {
	case errors.Is(err, context.Canceled):
		return "interrupted"
	case errors.As(err, new(*net.DNSError)):
		return "the hostname can't be resolved: check its spelling"
	case rejectsTemporaryCertificate(err):
		return "the server's certificate is not trusted, because MariaDB generates a new one at every start: " +
			"set ssl_cert and ssl_key on the server, or replace the URL's TLS options with ssl-mode=REQUIRED " +
			"to encrypt without verification"
	case errors.As(err, new(x509.HostnameError)):
		return "the server's certificate is not trusted, because it was issued for another hostname: connect to that hostname; " +
			"if the certificate is from a private CA, you can instead verify only that CA with " + d.tlsWords().verifyCA + "&" + d.tlsWords().caFile
	case errors.As(err, new(x509.CertificateInvalidError)):
		return "the server's certificate is not trusted: check its validity period and this host's clock"
	case errors.As(err, new(*tls.CertificateVerificationError)), errors.As(err, new(x509.UnknownAuthorityError)):
		return "the server's certificate is not trusted: specify its CA certificate with " + d.tlsWords().caFile + " (see docs/reference/databases.md#connect)"
	case strings.Contains(text, "certificate required"):
		return "the server requires a client certificate: add " + d.tlsWords().clientFiles
	case strings.Contains(text, "channel binding"), strings.Contains(text, "channel_binding"):
		return "channel binding requires TLS and SCRAM authentication: enable both, or remove channel_binding from the URL"
	case strings.Contains(text, "server does not support SCRAM-SHA-256"): // PostgreSQL's only other SASL mechanism is OAUTHBEARER
		return "the server requires OAuth, which Lockkeeper doesn't support: allow scram-sha-256 or cert for this user in pg_hba.conf"
	case errors.Is(err, syscall.ENOENT):
		return "no such socket: check that the server is running and uses this path"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "can't connect: check that the server is running on this host and port"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, syscall.ETIMEDOUT), isTimeout(err):
		return "the connection timed out: check the host, port and firewall rules"
	case strings.Contains(text, "read only connection"): // from pgx, which may have tried TLS before
		return "the database is read-only: connect to the primary, with default_transaction_read_only off"
	case strings.Contains(text, "refused TLS") && triedOnlyTLS(err): // pgx also mistakes another protocol for a refusal
		return "the server did not accept TLS: check that the host and port belong to a PostgreSQL server; " +
			"if so, enable TLS on the server, or disable it in the URL"
	case errors.Is(err, mysql.ErrNoTLS):
		return "the server does not support TLS, but the URL requires it: enable TLS on the server, or disable it in the URL"
	case errors.As(err, new(syscall.Errno)):
		return "the server can't be reached"
	}

	return "the connection failed: check that the host and port belong to a " + d.kind.String() + " server"
}

// rejectsTemporaryCertificate reports whether err is about the self-signed certificate that MariaDB 11.4 and later
// generate if none is configured. It names no host and exists only in memory, so there is no CA file to verify it with.
func rejectsTemporaryCertificate(err error) bool {
	var certificate *x509.Certificate
	if wrongHost, ok := errors.AsType[x509.HostnameError](err); ok {
		certificate = wrongHost.Certificate
	} else if unknownCA, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		certificate = unknownCA.Cert
	}

	const name = "CN=MariaDB Server"
	return certificate != nil && certificate.Subject.String() == name && certificate.Issuer.String() == name
}

// triedOnlyTLS reports whether pgx failed to connect with settings that allow no unencrypted connection.
func triedOnlyTLS(err error) bool {
	var failed *pgconn.ConnectError
	if !errors.As(err, &failed) || failed.Config.TLSConfig == nil {
		return false
	}

	return !slices.ContainsFunc(failed.Config.Fallbacks, func(next *pgconn.FallbackConfig) bool { return next.TLSConfig == nil })
}

// tlsWords has the options for TLS of one kind of database, as a remedy names them.
type tlsWords struct{ caFile, verifyCA, clientFiles string }

func (d Database) tlsWords() tlsWords {
	if d.kind == sqlfence.Postgres {
		return tlsWords{"sslrootcert=FILE", "sslmode=verify-ca", "sslcert=FILE&sslkey=FILE"}
	}

	return tlsWords{"ssl-ca=FILE", "ssl-mode=VERIFY_CA", "ssl-cert=FILE&ssl-key=FILE"}
}

func isTimeout(err error) bool {
	var e net.Error
	return errors.As(err, &e) && e.Timeout()
}
