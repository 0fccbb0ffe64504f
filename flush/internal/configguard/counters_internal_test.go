package configguard

import (
	"context"
	"errors"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

type unreadableTable struct{ Sampler }

func (unreadableTable) EachSampledEntry(context.Context, *route.Route, []string, func(*batch.Change, []any)) error {
	return errors.New("permission denied")
}

func TestCounterCheckRetriesAndThenGivesUpOnUnreadableTable(t *testing.T) {
	r := new(route.Route)
	rv := &Reviewer{counterChecks: map[*route.Route]*counterCheck{r: {columns: []*counterColumn{{}}}}}
	rv.tables.Samples = unreadableTable{}
	keys := []string{"views:1"}

	assert.False(t, rv.AdmitsKeys(t.Context(), r, keys), "the first failed read")
	assert.False(t, rv.AdmitsKeys(t.Context(), r, keys), "the second failed read")
	assert.True(t, rv.AdmitsKeys(t.Context(), r, keys), "the third failed read")
	assert.False(t, rv.HasQuestion(r), "the check must end")
}
