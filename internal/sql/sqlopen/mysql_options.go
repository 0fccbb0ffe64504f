package sqlopen

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// mysqlOptions are the options of a URL. MySQL has no standard for them, so each has the names of several clients.
type mysqlOptions struct {
	socket string

	tlsMode                   tlsMode
	caFile, certFile, keyFile string
	allowsCleartext           bool
	verifiesInJDBC            bool

	connectTimeout, readTimeout, writeTimeout time.Duration
}

// readMySQL reads a URL of MySQL or MariaDB.
func readMySQL(parts urlParts) (*server, error) {
	errs := parts.options.checkRepeats()
	o := mysqlOptions{verifiesInJDBC: verifiesInJDBC(parts)}
	for _, given := range parts.options {
		errs = append(errs, o.add(given))
	}

	errs = append(errs, o.completeTLS())
	if err := joinOptionErrors(errs); err != nil {
		return nil, err
	}

	address, err := o.readAddress(parts.hosts)
	switch {
	case err != nil:
		return nil, err
	case parts.user == "":
		return nil, errors.New("no user")
	case parts.name == "":
		return nil, errors.New("no database name")
	}

	return &server{
		scheme: parts.scheme, user: parts.user, addresses: []string{address}, name: parts.name,
		options: parts.options, connectTime: o.connectTimeout, mysql: o,
	}, nil
}

// readAddress returns host:port, or the path of the socket. That can also stand in the place of the host:
// https://dev.mysql.com/doc/refman/8.4/en/connecting-using-uri-or-key-value-pairs.html
func (o *mysqlOptions) readAddress(hosts string) (string, error) {
	if path, err := url.PathUnescape(hosts); err == nil && strings.HasPrefix(path, "/") {
		o.socket = cmp.Or(o.socket, path)
	}

	if o.socket != "" {
		return o.socket, nil
	}

	if inner, ok := strings.CutPrefix(hosts, "tcp("); ok { // as the Go driver writes it
		hosts = strings.TrimSuffix(inner, ")")
	}

	u, err := url.Parse("//" + hosts)
	switch {
	case strings.Contains(hosts, ","):
		return "", errors.New("multiple hosts are not supported")
	case err != nil:
		return "", errUnreadable
	case u.Hostname() == "":
		return "", errors.New("no host")
	}

	port, err := strconv.ParseUint(cmp.Or(u.Port(), "3306"), 10, 16)
	if err != nil || port == 0 {
		return "", errors.New("the port is not between 1 and 65535")
	}

	return net.JoinHostPort(u.Hostname(), strconv.Itoa(int(port))), nil
}

// add takes in an option.
func (o *mysqlOptions) add(given option) (err error) {
	switch given.key() {
	case "tls", "ssl", "sslmode", "sslaccept", "usessl", "requiressl", "sslverifycert", "sslverifyidentity", "sslcheckhostname", "verifyservercertificate":
		return o.addTLSMode(given)
	case "sslca", "sslrootcert":
		o.caFile = given.value
	case "sslcert":
		o.certFile = given.value
	case "sslkey":
		o.keyFile = given.value
	case "allowcleartextpasswords":
		o.allowsCleartext, err = given.isTrue()
	case "allowpublickeyretrieval":
		if isAllowed, _ := given.isTrue(); !isAllowed {
			return given.refuse("can't be disabled in this driver: use tls=true instead, which avoids public key retrieval")
		}
	case "socket", "unixsocket", "socketpath":
		o.socket = strings.Trim(given.value, "()")
	case "charset", "encoding", "characterencoding", "charactersetresults":
		return given.checkUTF8()
	case "timeout", "connecttimeout":
		o.connectTimeout, err = parseTimeout(given)
	case "readtimeout", "sockettimeout":
		o.readTimeout, err = parseTimeout(given)
	case "writetimeout":
		o.writeTimeout, err = parseTimeout(given)
	case "loc", "timezone", "servertimezone", "connectiontimezone":
		if !slices.Contains([]string{"UTC", "ETC/UTC", "GMT", "Z", "+00:00"}, strings.ToUpper(strings.Trim(given.value, "'"))) {
			return given.refuse("must be UTC, which flush jobs use for all times: remove it, and set stored_in on columns in another time zone")
		}
	default:
		return checkOtherMySQLOption(given)
	}

	return err
}

func checkOtherMySQLOption(given option) error {
	_, ofMySQL := mysqlParams(sqlfence.MySQL, usual)[given.name]
	_, ofMariaDB := mysqlParams(sqlfence.MariaDB, usual)[given.name]
	switch {
	case given.isForApplication(), given.name == "collation" && given.value == "utf8mb4_bin":
		return nil
	case ofMySQL, ofMariaDB, slices.Contains([]string{"collation", "clientfoundrows", "initcommand", "sessionvariables"}, given.key()):
		return given.refuse("would override a setting that keeps values exact and row locks short: remove it")
	}

	return given.refuseUnknown()
}

// parseTimeout reads a timeout. A number without a unit has milliseconds in the names of JDBC and Node.js, such as
// connectTimeout, and otherwise seconds.
func parseTimeout(given option) (time.Duration, error) {
	value := given.value
	if _, err := strconv.ParseFloat(value, 64); err == nil {
		if strings.HasSuffix(given.name, "Timeout") {
			value += "m"
		}

		value += "s"
	}

	d, err := time.ParseDuration(value)
	if err != nil || d < 0 {
		return 0, given.refuse("must be a duration such as 10s")
	}

	return d, nil
}
