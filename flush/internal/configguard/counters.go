package configguard

import (
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// reasonCollapse is part of the pause that releases up to 0.16 set if a column without a merge rule seemed to receive
// deltas. They also recorded the column as if it had "merge: add".
const reasonCollapse = "the values for column %s look like deltas, and would overwrite its totals, such as "

// dropAssumedDeltas corrects that record for the columns that now state a rule, so that "merge: replace" doesn't count
// as the removal of "merge: add". Only the pause tells an assumed delta from one that a worker has added to its totals.
func (rec *indexedRecord) dropAssumedDeltas(r *route.Route, pause ledger.Pause) {
	current := Of(r)
	recorded, found := rec.lookup(&current)
	if !found {
		return
	}
	origins := r.Mapper.DescribeOrigins()
	for i, column := range r.Table.Columns {
		if r.HasMergeRule(i) && strings.Contains(pause.Reason, fmt.Sprintf(reasonCollapse, column.Name)) {
			recorded.Added = lists.Without(recorded.Added, []string{origins[column.Name]})
		}
	}
}
