package sqlopen

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"strings"
)

// A tlsMode is a value of ssl-mode, the strictest last:
// https://dev.mysql.com/doc/refman/8.4/en/connection-options.html#option_general_ssl-mode
type tlsMode int

const (
	tlsUnset tlsMode = iota // like tlsPreferred, as in the mysql client; see usesTLS and plaintextFallback
	tlsDisabled
	tlsPreferred
	tlsRequired
	tlsVerifyCA
	tlsVerifyIdentity
)

// tlsModes has the words of the mysql client, the Go driver, libpq, Prisma and mysql2 of Node.js.
var tlsModes = map[string]tlsMode{
	"disabled": tlsDisabled, "disable": tlsDisabled,
	"preferred": tlsPreferred, "prefer": tlsPreferred,
	"required": tlsRequired, "require": tlsRequired, "skip-verify": tlsRequired, "accept-invalid-certs": tlsRequired, `{"rejectunauthorized":false}`: tlsRequired,
	"verify-ca":       tlsVerifyCA,
	"verify-identity": tlsVerifyIdentity, "verify-full": tlsVerifyIdentity, "strict": tlsVerifyIdentity, `{"rejectunauthorized":true}`: tlsVerifyIdentity,
}

// tlsSwitches has the modes of the options that can be false or true.
var tlsSwitches = map[string]struct{ off, on tlsMode }{
	"tls": {tlsDisabled, tlsVerifyIdentity}, "ssl": {tlsDisabled, tlsVerifyIdentity},
	"usessl": {tlsDisabled, tlsRequired}, "requiressl": {tlsUnset, tlsRequired},
	"sslverifycert": {tlsUnset, tlsVerifyCA}, "verifyservercertificate": {tlsUnset, tlsVerifyCA},
	"sslverifyidentity": {tlsUnset, tlsVerifyIdentity}, "sslcheckhostname": {tlsUnset, tlsVerifyIdentity},
}

// addTLSMode takes in an option that names a mode. If there are several, the strictest counts.
func (o *mysqlOptions) addTLSMode(given option) error {
	mode, isNamed := tlsModes[strings.NewReplacer("_", "-", " ", "").Replace(strings.ToLower(given.value))]
	modes, isSwitch := tlsSwitches[given.key()]
	isOn, err := given.isTrue()
	switch {
	case isNamed:
	case given.key() == "tls" && err != nil:
		return given.refuse("must be one of false, preferred, skip-verify, true")
	case !isSwitch:
		return given.refuse("must be one of DISABLED, PREFERRED, REQUIRED, VERIFY_CA, VERIFY_IDENTITY")
	case err != nil:
		return err
	case isOn:
		mode = modes.on
	default:
		mode = modes.off
	}

	o.tlsMode = max(o.tlsMode, mode)
	return nil
}

// completeTLS raises the mode so that each file of the URL is used, and only a CA file can replace the check of the
// server's name.
func (o *mysqlOptions) completeTLS() error {
	switch {
	case (o.certFile == "") != (o.keyFile == ""):
		return &optionError{"ssl-cert", "sets the client certificate and must be used together with ssl-key; for a CA certificate, use ssl-ca"}
	case o.tlsMode == tlsDisabled && o.caFile+o.certFile != "":
		return &optionError{"ssl-mode", "disables TLS, but the URL also specifies a certificate: remove one of them"}
	case o.caFile != "":
		o.tlsMode = max(o.tlsMode, tlsVerifyCA)
	case o.tlsMode == tlsVerifyCA: // anyone can get a certificate from one of the system's CAs
		o.tlsMode = tlsVerifyIdentity
	case o.certFile != "":
		o.tlsMode = max(o.tlsMode, tlsRequired)
	}

	return nil
}

// usesTLS reports whether a connection uses TLS if the server offers it. A Unix socket needs none.
func (o *mysqlOptions) usesTLS() bool {
	if o.tlsMode == tlsUnset {
		return o.socket == ""
	}

	return o.tlsMode != tlsDisabled
}

// tlsConfig reads the files. It returns nil for a connection without TLS. The driver adds the name of the host.
func (o *mysqlOptions) tlsConfig() (*tls.Config, error) {
	if !o.usesTLS() {
		return nil, nil
	}

	config := &tls.Config{InsecureSkipVerify: o.tlsMode < tlsVerifyIdentity}
	if o.socket != "" {
		config.ServerName = "localhost"
	}

	if o.caFile != "" {
		text, err := os.ReadFile(o.caFile)
		if err != nil {
			return nil, fmt.Errorf("can't read the ssl-ca file: %w", err)
		}

		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("ssl-ca: %s contains no PEM certificate (-----BEGIN CERTIFICATE-----)", o.caFile)
		}
	}

	if o.certFile != "" {
		pair, err := tls.LoadX509KeyPair(o.certFile, o.keyFile)
		if err != nil {
			return nil, fmt.Errorf("can't load the ssl-cert and ssl-key files: %w", err)
		}

		config.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return o.currentCertificate(request, pair), nil
		}
	}

	if o.tlsMode == tlsVerifyCA {
		config.VerifyConnection = func(state tls.ConnectionState) error { return verifyAuthority(state.PeerCertificates, config.RootCAs) }
	}

	return config, nil
}

// currentCertificate rereads the client certificate for a handshake, because a process can outlive it. If that fails,
// for example halfway through a renewal, it uses the initial one.
func (o *mysqlOptions) currentCertificate(request *tls.CertificateRequestInfo, initial tls.Certificate) *tls.Certificate {
	certificate, err := tls.LoadX509KeyPair(o.certFile, o.keyFile)
	if err != nil {
		certificate = initial
	}

	if request.SupportsCertificate(&certificate) != nil { // send none, as crypto/tls does: a password may be enough
		return new(tls.Certificate)
	}

	return &certificate
}

// verifiesInJDBC reports whether MariaDB Connector/J verifies the server's certificate for a URL because of useSsl=true.
// In MySQL's driver, and here, that option only encrypts. The prefix jdbc: is optional, because flush init drops it.
func verifiesInJDBC(parts urlParts) bool {
	return parts.scheme == "mariadb" && slices.ContainsFunc(parts.options, func(given option) bool {
		isOn, _ := given.isTrue() // any other value names a mode
		return given.key() == "usessl" && isOn
	})
}

// verifyAuthority checks the certificates of a server, but not its name.
func verifyAuthority(chain []*x509.Certificate, roots *x509.CertPool) error {
	intermediates := x509.NewCertPool()
	for _, certificate := range chain[1:] {
		intermediates.AddCert(certificate)
	}

	_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates})
	return err
}
