package job

import (
	"context"
	"fmt"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// Listed is one page of a changed set, the Redis set in which the application lists the keys it has changed.
type Listed struct {
	Members []string // the members that identify Redis keys of a mapping, such as "7" for "user:7"
	Keys    []string // the Redis keys that they identify
	Unknown []string // the members that match no mapping
}

// WalkListed calls visit for each page of a changed set. It covers every member that is present throughout the walk.
func (j *Job) WalkListed(ctx context.Context, set string, visit func(Listed) error) error {
	return j.Redis.WalkPages(ctx, rows.Set, []string{set}, func(pages []source.ItemPage) error {
		if found := pages[0].Type; found != "" && found != rows.Set {
			return fmt.Errorf("flush: Redis key %q is a %s, and changed needs a set; check the key name, or use follow: true instead", set, found)
		}
		var listed Listed
		for _, it := range pages[0].Items {
			keys := j.Routes.KeysOfMember(set, it.Name)
			if keys == nil {
				listed.Unknown = append(listed.Unknown, it.Name)
				continue
			}
			listed.Members = append(listed.Members, it.Name)
			listed.Keys = append(listed.Keys, keys...)
		}
		return visit(listed)
	})
}

// FindListed reports for each Redis key whether the application has listed it in the mapping's changed set. Such a
// key may not be marked as dirty yet.
//
// The set can name a key in several forms, such as "7" or "user:7", with or without quotes. FindListed tries each
// form.
func (j *Job) FindListed(ctx context.Context, r *route.Route, keys []string) ([]bool, error) {
	isListed := make([]bool, len(keys))
	formCount := len(r.MembersOf("")) // the same for every key of the mapping
	for form := range formCount {
		var members []string // Ledger.FindListed expects three candidates per key
		for _, key := range keys {
			member := r.MembersOf(key)[form]
			members = append(members, key, member, strconv.Quote(member))
		}
		found, err := j.Ledger.FindListed(ctx, r.ChangedSet, members)
		if err != nil {
			return nil, err
		}
		for i := range found {
			if found[i] {
				isListed[i] = true
			}
		}
	}
	return isListed, nil
}
