package draft

import (
	"context"
	"fmt"
	"regexp"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
)

const (
	ownGroup = "lockkeeper" // the consumer group that tracks the worker's position in a stream
	noGroup  = "none"       // the value of --group that takes over no consumer group
)

// writerGroupName matches the names of consumer groups that probably write to a database, such as "db-writer".
var writerGroupName = regexp.MustCompile(`(?i)db|database|sql|flush|writ|persist|stor|sav`)

// proposeGroup lists the consumer groups that the flush job could take over. Choosing the wrong group loses entries,
// and omitting the right one duplicates rows.
func proposeGroup(ctx context.Context, f facts) (c choice[string]) {
	groups := listGroups(f.chosen)
	if !f.As.takes() || len(groups) == 0 || f.Group == noGroup {
		return c
	}
	c.question = fmt.Sprintf("which consumer group of %s does your old job use to write the rows?", quote(f.chosen[0].Name))
	c.options = []option[string]{{value: noGroup, when: "none of them: write all entries, and keep them until every group has read them"}}
	for _, group := range groups {
		when := quote(group) + " is your old job, which you will stop permanently: take over, skipping the entries that it acknowledged"
		c.options = append(c.options, option[string]{group, evidence{isFromUser: group == f.Group}, when})
	}
	hasRows := f.table != nil && !f.table.isEmpty(ctx)
	isWriter := func(o option[string]) []int { return rank(hasRows && writerGroupName.MatchString(o.value)) }
	c.options = lists.SortByRank(c.options, isWriter)
	// A wrong group is harmful, so the first option is offered for copying only with a clue: either no group has written
	// any rows, or exactly one is named like a writer.
	c.differsInNames = true
	c.options[0].hasClue = !hasRows || leads(c.options[0], c.options, isWriter)
	return c
}

// listGroups returns the application's consumer groups that a file can name.
func listGroups(keys []sample.Key) (groups []string) {
	for _, k := range keys {
		groups = append(groups, k.Groups...)
	}
	return lists.Filter(lists.Distinct(groups), func(group string) bool { return group != ownGroup && group != "" && utf8.ValidString(group) })
}

// askForGroup offers a command for each option.
func askForGroup(f facts, group line[string]) *refusal {
	if !group.verdict.isQuestion() {
		return nil
	}
	return refuse("%s", group.question).suggestAnswers(f.Options, group, func(o *Options, name string) { o.Group = name })
}
