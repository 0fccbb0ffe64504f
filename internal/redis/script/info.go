package script

import (
	"context"
	"errors"
)

// A commander is a lockkeeper.Commander and a lockkeeper.OneServer.
type commander interface {
	Command(ctx context.Context, name, key string, args ...string) (any, error)
	OneServer() bool
}

var errNoPlainInfo = errors.New("the Conn can send INFO only in a script")

// PlainInfo sends INFO as a standalone command, because Redis Cloud and Redis Software reject it in scripts. INFO has
// no key to route by, so conn must have a single server.
func PlainInfo(ctx context.Context, conn Runner, section string) (info string, err error) {
	defer Recover(&err)

	server, ok := conn.(commander)
	if !ok || !server.OneServer() {
		return "", errNoPlainInfo
	}

	reply, err := server.Command(ctx, "INFO", section)
	info, _ = reply.(string)
	return info, err
}
