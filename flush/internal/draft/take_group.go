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

// proposeGroup lists the consumer groups of a stream that the flush job could take over. The job skips the entries
// that this group has acknowledged. So choosing the wrong group loses entries, and omitting the right one
// duplicates rows.
func proposeGroup(ctx context.Context, f facts) choice[string] {
	groups := listGroups(f.redisKeys)
	if !f.As.takes() || len(groups) == 0 || f.Group == noGroup {
		return choice[string]{}
	}

	options := offerGroups(groups, f.Group)
	hasRows := f.table != nil && !f.table.isEmpty(ctx)
	if hasRows {
		// A group may have written the rows. It is a clue if exactly one is named like a writer.
		options = lists.SortByRank(options, rankGroupName)
		options[0].hasClue = outranksOthers(options[0], options, rankGroupName)
	} else {
		// No group has written any rows, which is a clue for the first option, "none".
		options[0].hasClue = true
	}

	question := fmt.Sprintf("which consumer group of %s does your old job use to write the rows?",
		f.quoteExample())
	return choice[string]{options: options, question: question, differsInNames: true}
}

// listGroups returns the application's consumer groups that a file can name.
func listGroups(streams []sample.Key) []string {
	var groups []string
	for _, stream := range streams {
		groups = append(groups, stream.Groups...)
	}
	return lists.Filter(lists.Distinct(groups), func(group string) bool {
		return group != ownGroup && group != "" && utf8.ValidString(group)
	})
}

// offerGroups returns the option "none", followed by an option for each group.
func offerGroups(groups []string, chosenByUser string) []option[string] {
	options := []option[string]{{
		value: noGroup,
		when:  "none of them: write all entries, and keep them until every group has read them",
	}}
	for _, group := range groups {
		options = append(options, option[string]{
			value:    group,
			evidence: evidence{isFromUser: group == chosenByUser},
			when: quote(group) + " is your old job, which you will stop permanently: " +
				"take over, skipping the entries that it acknowledged",
		})
	}
	return options
}

func rankGroupName(o option[string]) []int { return rank(writerGroupName.MatchString(o.value)) }

// askForGroup returns a refusal that suggests values for --group, or nil if there is nothing to ask.
func askForGroup(f facts, group line[string]) *refusal {
	if !group.verdict.isQuestion() {
		return nil
	}
	cause := refuse("%s", group.question)
	return cause.suggestAnswers(f.Options, group, func(o *Options, name string) { o.Group = name })
}
