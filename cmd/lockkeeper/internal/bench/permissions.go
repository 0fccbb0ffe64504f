package bench

import (
	"context"
	"errors"
	"slices"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/acl"
)

// missingPermissions returns the lock permissions that the Redis user lacks, since a script's error doesn't always
// name the denied command. Some permissions are optional, so it fails only if the benchmark can't run at all.
func (b *bench) missingPermissions(ctx context.Context, conn lockkeeper.Conn) ([]string, error) {
	use := acl.Locks(b.o.Prefix)
	use.Commands = slices.DeleteFunc(use.Commands, func(command string) bool { return command == "scan" }) // the benchmark lists no locks
	lack, err := acl.Missing(ctx, conn, use, b.name("rights"))
	switch {
	case err != nil && len(lack.Denied) > 0:
		return nil, &PermissionError{Missing: lack.Denied, Err: err}
	case err == nil && slices.Contains(lack.Unsupported, "+del"):
		return nil, errors.New("the server does not provide DEL, which the benchmark needs to delete its keys")
	}

	return lack.Denied, err
}
