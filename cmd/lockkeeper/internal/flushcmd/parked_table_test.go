package flushcmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/flush"
)

func TestTerminalGroupsParkedEntriesByReason(t *testing.T) {
	list := []flush.Parked{{Key: "cart:7", Table: "carts", Reason: "the key is a list, not a hash"}}
	for i, score := range []string{"twelve", "n/a", "1.5"} {
		list = append(list, flush.Parked{
			Key: "orders", Entry: fmt.Sprint("1796126400030-", i), Value: fmt.Sprintf(`{"id":%d}`, i),
			Table: "orders", Column: "email", Code: "23502",
			Reason: `null value in column "email" of relation "orders" violates not-null constraint`,
		}, flush.Parked{
			Key: fmt.Sprint("player:", i), Table: "players", Column: "score",
			Reason: fmt.Sprintf(`field "score": %q is not a 64-bit integer: correct it, or use the type text`, score),
		})
	}

	for i := range list {
		list[i].Attempts = 1
		list[i].Last = clitest.Now
	}

	lines := parkedTable(cli.Layout{Width: clitest.Columns}, list, len(list))

	clitest.AssertGolden(t, "screen-parked-groups.txt", strings.Join(lines, "\n")+"\n")
}
