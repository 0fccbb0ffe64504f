package bench

import (
	"context"
	"errors"
	"slices"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/rights"
)

// missingRights returns the rights for locks that the user of Redis lacks. The refusal of a script does not
// always name the command. Locks can work without some of the rights, so a missing right alone is no error.
// missingRights returns an error if there can't be locks at all.
func (b *bench) missingRights(ctx context.Context, conn lockkeeper.Conn) ([]string, error) {
	use := rights.Locks(b.keyPrefix())
	use.Commands = slices.DeleteFunc(use.Commands, func(command string) bool { return command == "scan" }) // the benchmark lists no locks
	lack, err := rights.Missing(ctx, conn, use, b.name("rights"))
	switch {
	case err != nil && len(lack.Denied) > 0:
		return nil, &RightsError{Missing: lack.Denied, Err: err}
	case err == nil && slices.Contains(lack.Unsupported, "+del"):
		return nil, errors.New("the server does not provide DEL, which the benchmark needs to delete its keys")
	}

	return lack.Denied, err
}
