package dialect

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockkeeper/lockkeeper/internal/sqlerr"
)

// errOversizedRow means that a row couldn't be sent because of the server's packetLimit.
var errOversizedRow = errors.New("the row is too large for max_allowed_packet")

// A packetLimit is max_allowed_packet in bytes, or 0 if the server has no known limit.
//
// MySQL and MariaDB close the connection when a packet exceeds it. By default, go-sql-driver/mysql assumes 64 MiB
// instead of asking the server, so it may report only a broken pipe. Retrying that would stall the job forever.
type packetLimit int

// explain returns errOversizedRow if a statement for one row failed without a response, and its arguments exceed the
// limit. Otherwise, it returns err.
//
// The size can't be checked in advance. The driver may send long arguments in separate packets, so a row can be
// written although its total exceeds the limit.
func (limit packetLimit) explain(ctx context.Context, err error, args []any) error {
	if err == nil || limit == 0 || ctx.Err() != nil || sqlerr.Code(err) != "" {
		return err
	}

	const framingBytes = 16 // an upper bound for the packet's header, and for each argument's type and length
	size := sizeOf(args) + framingBytes*(len(args)+1)
	if size < int(limit) {
		return err
	}
	// The driver's error isn't wrapped, so that it can't be mistaken for an outage.
	return fmt.Errorf("%w (about %d bytes, and the limit is %d): shorten the value or raise the server's limit",
		errOversizedRow, size, limit)
}
