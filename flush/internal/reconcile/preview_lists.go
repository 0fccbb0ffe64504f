package reconcile

import (
	"context"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// previewListFromRight previews a list whose oldest element is on the right, in the order of consumption. It moves from
// the last page to the first, and reverses each page.
func (rc *Reconciler) previewListFromRight(
	ctx context.Context, r *route.Route, key string, visit previewFunc,
) error {
	list, err := rc.Job.Redis.ReadSize(ctx, rows.List, key)
	if err != nil {
		return err
	}

	// Read at least one page, which reveals a Redis key of the wrong type.
	unread := max(1, list.Size)
	pageSize := source.MaxKeys
	for unread > 0 {
		wanted := min(unread, pageSize)
		page, err := rc.readListPage(ctx, key, unread-wanted)
		if err != nil {
			return err
		}

		// A read goes from left to right. If it stops early, it lacks the very elements that must come first,
		// so try again with a smaller page.
		stoppedEarly := page.Next != "" && len(page.Items) < wanted
		if stoppedEarly {
			pageSize = max(1, len(page.Items))
			continue
		}

		page.Items = lists.Head(page.Items, wanted)
		slices.Reverse(page.Items)
		v := &preview{}
		v.addPage(r, page)
		if err := visit(v); err != nil {
			return err
		}

		unread -= wanted
		pageSize = min(source.MaxKeys, growPageSize(pageSize))
	}
	return nil
}

// readListPage reads as many elements of a list as fit into one page, beginning at the index start.
func (rc *Reconciler) readListPage(ctx context.Context, key string, start int) (*source.ItemPage, error) {
	var reader source.PageReader
	cursors := map[string]string{key: strconv.Itoa(start)}
	pages, err := reader.Read(ctx, rc.Job.Redis, rows.List, []string{key}, cursors)
	if err != nil {
		return nil, err
	}
	return &pages[0], nil
}
