package dialect

import (
	"bytes"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
)

// MySQL and MariaDB close the connection when a packet exceeds max_allowed_packet. By default, go-sql-driver/mysql
// assumes 64 MiB instead of asking the server, so it may report only a broken pipe. Retrying that as an outage would
// stall the job forever.
//
// Sizes are checked only after such a failure. The driver may send long arguments in separate packets, so a row can be
// written although its total exceeds the limit.

// assumedPacket is the packet size in bytes that a server is assumed to accept if its limit hasn't been read.
const assumedPacket = 1 << 20

// errOversizedRow means that the server closed the connection because of the size of a statement.
var errOversizedRow = errors.New("the row is too large for max_allowed_packet")

// MayBeOversized reports whether err is a lost connection to a server that limits the size of packets.
func (db *DB) MayBeOversized(err error) bool {
	if db.server.facts().packetLimitQuery == "" || sqlerr.Code(err) != "" {
		return false
	}
	if network, ok := errors.AsType[*net.OpError](err); ok {
		return !network.Timeout()
	}
	return errors.Is(err, driver.ErrBadConn) || errorContains(err, "invalid connection")
}

// CheckPacketSize returns a BadRow error if the server responds, and its limit is too low for a statement whose values
// have the given size. Call it only if [DB.MayBeOversized]. q must not be the failed transaction.
func (db *DB) CheckPacketSize(ctx context.Context, q Queryer, size int) error {
	const sqlBytes = 16 << 10 // an allowance for the statement's text
	if size+sqlBytes < assumedPacket {
		return nil // ordinary writes need no extra query during an outage
	}

	var limit int
	if err := query(ctx, q, scanInto(&limit), db.server.facts().packetLimitQuery); err != nil {
		return nil // an outage explains the lost connection
	}
	if size+sqlBytes < limit {
		return nil
	}
	return fmt.Errorf("%w (about %d bytes, and the limit is %d): shorten the value or raise the server's limit",
		errOversizedRow, size, limit)
}

// EscapedSize estimates the size of values in bytes if the driver interpolates them into a statement.
func EscapedSize(values []any) int {
	size := sizeOf(values)
	for _, escaped := range []string{"\x00", "\n", "\r", "\x1a", `'`, `"`, `\`} {
		for _, v := range values {
			switch v := v.(type) {
			case string:
				size += strings.Count(v, escaped)
			case []byte:
				size += bytes.Count(v, []byte(escaped))
			}
		}
	}
	return size
}

// ArgumentSize estimates the most bytes that one statement receives for a row. A value counts each time it is used.
func (s *Statements) ArgumentSize(row []any) (largest int) {
	for _, stmt := range s.parsed {
		size := 0
		for _, param := range stmt.Params {
			size += sizeOf([]any{row[param]})
		}
		largest = max(largest, size)
	}
	return largest
}
