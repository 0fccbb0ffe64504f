package sqlopen

import (
	"context"
	"database/sql/driver"
	"errors"
	"net"

	"github.com/go-sql-driver/mysql"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
)

// newConnector returns the connector for cfg, with a plaintextFallback if the URL names no TLS mode.
func (o *mysqlOptions) newConnector(cfg *mysql.Config) (driver.Connector, error) {
	connector, err := mysql.NewConnector(cfg)
	if err != nil || o.tlsMode != tlsUnset || !o.usesTLS() {
		return connector, err
	}

	withoutTLS := cfg.Clone()
	withoutTLS.TLS = nil
	plaintext, err := mysql.NewConnector(withoutTLS)
	if err != nil {
		return nil, err
	}

	return plaintextFallback{Connector: connector, plaintext: plaintext}, nil
}

// A plaintextFallback connects without TLS if the handshake fails, as libpq does by default. The driver only falls back
// if the server offers no TLS. But a server may offer only versions, ciphers or a certificate that crypto/tls rejects,
// and a proxy may pass on the offer without supporting TLS itself.
type plaintextFallback struct {
	driver.Connector
	plaintext driver.Connector
}

func (c plaintextFallback) Connect(ctx context.Context) (driver.Conn, error) {
	conn, tlsErr := c.Connector.Connect(ctx)
	if tlsErr == nil || ctx.Err() != nil || !mayBeHandshakeError(tlsErr) {
		return conn, tlsErr
	}

	conn, err := c.plaintext.Connect(ctx)
	if sqlerr.Code(err) == "3159" { // the server requires TLS
		return nil, tlsErr
	}

	return conn, err
}

// mayBeHandshakeError reports whether the server was reached, but sent no error of its own. Most errors of crypto/tls
// have no type.
func mayBeHandshakeError(err error) bool {
	failed, isOfNetwork := errors.AsType[*net.OpError](err)
	isUnreachable := isOfNetwork && failed.Op == "dial"
	return !isUnreachable && sqlerr.Code(err) == ""
}
