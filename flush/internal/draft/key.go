package draft

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// This file proposes a mapping's key: the columns that identify an entry's row. key_search.go lists the candidates,
// key_rank.go orders them, and key_evidence.go collects the evidence for each.
//
// Most functions take the facts: the flags of init, the sample from Redis, and the target table.
//
// Some keys need a type column. In a polymorphic association, owner_id alone doesn't identify a row, because
// owner_type says whether the owner 7 is a post or a comment.

// The limits of the search for a key.
const (
	maxAssignments = 2000 // ways to assign parts to columns that are kept for each part
	maxLookups     = 30   // candidate keys that are looked up in the table
)

// proposeKey lists the ways to identify an entry's row, the likeliest first.
func proposeKey(ctx context.Context, f facts) choice[rowKey] {
	isTableEmpty := f.table.isEmpty(ctx)
	ranker := keyRanker{facts: f, isTableEmpty: isTableEmpty}
	keys := findPlausibleKeys(ctx, f, ranker)

	options, err := offerUnambiguousKeys(ctx, f, keys)
	if err != nil {
		return choice[rowKey]{question: err.Error()}
	}

	if hasClueForFirstKey(ctx, f, options, ranker) {
		options[0].hasClue = true
	}
	if isTableEmpty {
		acceptOnlyUniqueKey(ctx, f, options)
	}
	if f.As == Queue {
		if len(options) == 0 {
			options = offerKeysByValues(ctx, f)
		}
		options = offerNewRows(f, options)
	}

	question := fmt.Sprintf("which columns of table %s identify the row for %s?",
		quote(f.table.name), quote(f.entries[0].describe()))
	// differsInNames says that the options name different columns, so the wrong pick would misplace values.
	return choice[rowKey]{options: options, question: question, differsInNames: true}
}

// findPlausibleKeys looks up the most promising keys in the table. It then ranks them again, because the
// matched rows affect the rank.
func findPlausibleKeys(ctx context.Context, f facts, ranker keyRanker) []rowKey {
	candidates := lists.SortByRank(listKeys(f), ranker.rank)
	candidates = lists.Head(candidates, maxLookups)

	// For each key that lacks its type column, also try versions that include it.
	candidates = addOwnerTypes(ctx, f, candidates)

	var plausible []rowKey
	for _, candidate := range candidates {
		key := lookUpKey(ctx, f, candidate)
		if isPlausibleKey(f, key) {
			plausible = append(plausible, key)
		}
	}
	return lists.SortByRank(plausible, ranker.rank)
}

// offerUnambiguousKeys returns an option for each key that identifies one row. It fails, with a message for
// the user, if the key that the user asked for doesn't.
func offerUnambiguousKeys(ctx context.Context, f facts, keys []rowKey) ([]option[rowKey], error) {
	var options []option[rowKey]
	hasUsersKey := false
	for _, key := range keys {
		support := collectKeyEvidence(ctx, f, key, keys)
		if ambiguity := explainAmbiguity(ctx, f, key); ambiguity != "" {
			// The user's request can still be met by an earlier option, or by this key with its type column added.
			hasSubstitute := hasUsersKey || lacksTypeColumn(f, key)
			if support.isFromUser && !hasSubstitute {
				return nil, fmt.Errorf("the key columns must identify one row, but %s", ambiguity)
			}
			continue
		}

		options = append(options, offerKey(f, key, support))
		if support.isFromUser {
			hasUsersKey = true
		}
	}
	return options, nil
}

func offerKey(f facts, key rowKey, support evidence) option[rowKey] {
	return option[rowKey]{value: key, evidence: support, when: key.describe(f.parts)}
}

// lacksTypeColumn reports whether the key has a column such as owner_id, but omits the table's owner_type.
func lacksTypeColumn(f facts, key rowKey) bool { return findTypeColumn(f.table, key) != "" }

// hasClueForFirstKey reports whether the first of the sorted options outranks all others, and nothing
// suggests that it finds the wrong rows.
func hasClueForFirstKey(ctx context.Context, f facts, options []option[rowKey], ranker keyRanker) bool {
	best := lists.Best(options, func(o option[rowKey]) []int { return ranker.rank(o.value) })
	if len(best) != 1 {
		return false
	}
	key := options[0].value
	return !mayPickWrongRow(f, key) && !mayHaveOtherOwner(ctx, f, key)
}

// mayHaveOtherOwner reports whether the key's IDs may refer to a different entity than its columns do.
func mayHaveOtherOwner(ctx context.Context, f facts, key rowKey) bool {
	return explainOtherOwner(ctx, f, key) != ""
}

// acceptOnlyUniqueKey handles an empty table, which has no rows to provide evidence. If only one option is a
// sensible way to fill a unique index, it marks that option as the only answer.
func acceptOnlyUniqueKey(ctx context.Context, f facts, options []option[rowKey]) {
	// For a list or stream with --as queue, inserting every entry makes sense too, so no key is the only answer.
	if f.queuesEvents() {
		return
	}

	var sensible []*option[rowKey]
	for i, o := range options {
		// If the ID from Redis also fits another key, don't assume that it is the table's own ID.
		guessesOwnID := o.value.hasOwnID(f.table) && len(options) > 1
		if fillsIndexExactly(f, o.value) && !guessesOwnID {
			sensible = append(sensible, &options[i])
		}
	}
	if len(sensible) != 1 {
		return
	}

	answer := sensible[0]
	key := answer.value
	if hasIDAfterOtherEntity(ctx, f, key) || lacksTypeColumn(f, key) || mayHaveOtherOwner(ctx, f, key) {
		return
	}
	answer.isOnlyAnswer = true
	answer.doubt = "" // a doubt would keep the option from being enabled
}

// fillsIndexExactly reports whether the key fills a unique index from Redis, with no column or part left over.
func fillsIndexExactly(f facts, key rowKey) bool {
	return f.table.hasExactIndex(key.columns) &&
		lists.Every(key.columns, column.isFromRedis) &&
		len(key.ignoredParts(f.parts)) == 0
}

// hasIDAfterOtherEntity reports whether the key uses one entity's numeric ID for another, as when the 7 in user:7
// fills tenant_id. The known entities are "user" and the names of the tables.
func hasIDAfterOtherEntity(ctx context.Context, f facts, key rowKey) bool {
	// After an error, only "user" is recognized.
	tables, _ := f.table.db.listTables(ctx)
	entities := append(lists.Map(tables, singular), "user")

	for _, c := range lists.Filter(key.columns, column.isNumericPart) {
		word := singular(c.from.wordBefore)
		isExpected := word == ownerOf(c.name) || word == lastOf(f.table.words)
		if !isExpected && slices.Contains(entities, word) {
			return true
		}
	}
	return false
}

// offerKeysByValues offers the unique columns that already contain values from a queue's entries.
func offerKeysByValues(ctx context.Context, f facts) []option[rowKey] {
	keys := findKeysByValues(ctx, f)
	var options []option[rowKey]
	for _, key := range keys {
		options = append(options, offerKey(f, key, evidence{hasClue: len(keys) == 1}))
	}
	return options
}

// offerNewRows adds the option of inserting every queue entry.
func offerNewRows(f facts, options []option[rowKey]) []option[rowKey] {
	// --as queue implies inserting, unless an entry may identify a row: either a key was found, or the members or
	// fields have names such as 7:42.
	mayBePairOfIDs := f.names.countParts() > 1 && !f.names.isNamedByUser
	isImpliedByFlag := len(options) == 0 && !mayBePairOfIDs
	options = append(options, option[rowKey]{
		evidence: evidence{hasClue: true, isFromUser: isImpliedByFlag},
		when:     "insert each entry as a new row",
	})

	// In a list or stream entry such as {"id":9,"post_id":7}, "id" usually identifies the event, not a row. If the
	// likeliest key would find the row by it, offer inserting first.
	likeliest := options[0].value
	usesEventIDAsRowID := f.isSequence() && likeliest.hasOwnID(f.table) && !isReference(likeliest.columns[0].from.name)
	if usesEventIDAsRowID {
		slices.Reverse(options)
	}
	return options
}
