package dialect

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Collation lists the differences between texts that a column ignores.
type Collation struct {
	IgnoresCase    bool
	IgnoresAccents bool
	IgnoresPadding bool // trailing spaces
}

// KeyCollation returns the differences that all text columns among the given key columns ignore. It has the database
// compare sample texts, because a name such as citext or latin1_swedish_ci doesn't tell.
func (db *DB) KeyCollation(ctx context.Context, q Queryer, t *Table, columns []int) (Collation, error) {
	isNotText := func(i int) bool { return t.Key[i].Type.Kind != value.Text }
	columns = slices.DeleteFunc(slices.Clone(columns), isNotText)
	if len(columns) == 0 {
		return Collation{}, nil
	}

	p, err := db.availablePlan(ctx, q, t)
	if err != nil || !p.exists() {
		return Collation{}, err
	}

	const plain, upper, accented, padded = "e", "E", "é", "e "
	texts := []string{plain, upper, accented, padded}
	common := Collation{IgnoresCase: true, IgnoresAccents: true, IgnoresPadding: true}
	for _, i := range columns {
		if !p.findAmbiguity(i).exists() && !p.hasTrait(namedCollation) {
			return Collation{}, nil
		}

		var keys, unified [][]any
		for _, text := range texts {
			key := make([]any, len(t.Key))
			key[i] = text
			keys = append(keys, key)
			unified = append(unified, slices.Clone(key))
		}
		err := db.WithSettings(ctx, q, func(q Queryer) error { return p.unifyKeyColumn(ctx, q, i, keys, unified) })
		if err != nil {
			return Collation{}, err
		}

		equalsPlain := func(text string) bool { return unified[slices.Index(texts, text)][i] == plain }
		common.IgnoresCase = common.IgnoresCase && equalsPlain(upper)
		common.IgnoresAccents = common.IgnoresAccents && equalsPlain(accented)
		common.IgnoresPadding = common.IgnoresPadding && equalsPlain(padded)
	}
	return common, nil
}
