package job

import (
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// ChangedSetPage is one page of a changed set, the Redis set in which the application lists the keys it has changed.
type ChangedSetPage struct {
	Members []string // the members that identify Redis keys of a mapping, such as "7" for "user:7"
	Keys    []string // the Redis keys that they identify
	Unknown []string // the members that match no mapping
}

// WalkChangedSet calls visit for each page of a changed set. It covers every member that is present throughout
// the walk.
func (j *Job) WalkChangedSet(ctx context.Context, set string, visit func(ChangedSetPage) error) error {
	return j.Redis.WalkPages(ctx, rows.Set, []string{set}, func(pages []source.ItemPage) error {
		// WalkPages passes one page per Redis key, and the set is the only key.
		page := &pages[0]
		exists := page.Type != ""
		if exists && page.Type != rows.Set {
			return &flushstate.ChangedTypeError{Key: set, Type: page.Type}
		}
		return visit(j.resolveMembers(set, page))
	})
}

// PeekChangedSet returns the Redis type of a changed set, or "" if it doesn't exist, and its first page. It needs only
// the permissions of WalkChangedSet.
func (j *Job) PeekChangedSet(ctx context.Context, set string) (keyType string, first ChangedSetPage, err error) {
	reader := source.ItemReader{Type: rows.Set, Keys: []string{set}}
	pages, err := reader.NextPages(ctx, j.Redis)
	if err != nil {
		return "", ChangedSetPage{}, err
	}
	return pages[0].Type, j.resolveMembers(set, &pages[0]), nil
}

// resolveMembers finds the Redis keys that the members in a page of a changed set identify.
func (j *Job) resolveMembers(set string, page *source.ItemPage) ChangedSetPage {
	var resolved ChangedSetPage
	for _, member := range page.Items {
		keys := j.Routes.KeysOfMember(set, member.Name)
		if len(keys) == 0 {
			resolved.Unknown = append(resolved.Unknown, member.Name)
			continue
		}
		resolved.Members = append(resolved.Members, member.Name)
		resolved.Keys = append(resolved.Keys, keys...)
	}
	return resolved
}

// FindInChangedSet reports for each Redis key whether the application has listed it in the mapping's changed set.
// Such a key may not be marked as dirty yet.
//
// The set may list app:user:7 in the forms 7, app:user:7 or user:7, with or without quotes. Each lookup tries one form
// for all keys.
func (j *Job) FindInChangedSet(ctx context.Context, r *route.Route, keys []string) ([]bool, error) {
	inAnyForm := make([]bool, len(keys))
	for formIndex := range r.MemberFormCount() {
		candidates := candidateMembers(r, keys, formIndex)
		inThisForm, err := j.Ledger.FindInChangedSet(ctx, r.ChangedSet, candidates)
		if err != nil {
			return nil, err
		}
		for i, found := range inThisForm {
			if found {
				inAnyForm[i] = true
			}
		}
	}
	return inAnyForm, nil
}

// candidateMembers returns the three names per key that Ledger.FindInChangedSet expects: the Redis key, a member, and
// that member in quotes. For app:user:7 and formIndex 0, they are app:user:7, 7 and "7".
func candidateMembers(r *route.Route, keys []string, formIndex int) []string {
	var candidates []string
	for _, key := range keys {
		member := r.MembersOf(key)[formIndex]
		candidates = append(candidates, key, member, strconv.Quote(member))
	}
	return candidates
}
