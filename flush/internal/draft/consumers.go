package draft

import (
	"context"
	"slices"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

const (
	ownGroup = "lockkeeper" // has the worker's position in a stream
	noGroup  = "none"       // as Options.Group
)

// These words are in the names of consumer groups.
var (
	writerWords  = vocabulary(stems("db database sql pg postgres mysql flush flusher write writer persist persister persistence sync store saver"))
	neutralWords = vocabulary(stems("group consumer worker cg to"))
	readerWords  = vocabulary(stems("mail mailer email sms push notify notifier notification webhook search index indexer alert"))
)

// chooseGroup finds the consumer group whose place the flush takes. A wrong one loses entries, and without the right
// one, the entries that it has written get a second row.
func (d *draft) chooseGroup(ctx context.Context) error {
	groups := d.listConsumerGroups()
	switch {
	case d.Group != "" && (d.source != rows.Stream || !d.takes()):
		return refuse("--group is for a stream with --as queue or --as increments: leave it out").offering(d.Options, "", func(o *Options) { o.Group = "" })
	case !d.takes() || d.Group == noGroup || d.Group == "" && len(groups) == 0:
		return nil
	case slices.Contains(groups, d.Group):
		d.group = d.Group
		return nil
	case d.Group != "":
		return d.offerGroups(refuse("%s has no consumer group %s", show(d.chosen[0].Name), show(d.Group)), groups)
	}
	isEmpty := d.table == nil || !d.hasMoreRows(ctx, d.anyKey(), 0)
	hasWrittenNothing := func(group string) bool {
		return isEmpty && slices.ContainsFunc(d.chosen, func(k Key) bool { return slices.Contains(k.Advanced, group) })
	}
	possible := slices.DeleteFunc(slices.Clone(groups), func(group string) bool {
		return !d.namesWriter(group) && (hasWrittenNothing(group) || readerWords.hasAny(vocabulary(d.tableWords()).without(stems(group))))
	})
	named := slices.DeleteFunc(slices.Clone(possible), func(group string) bool { return !d.namesWriter(group) })
	switch {
	case len(possible) == 0:
		d.note("The consumer groups %s seem to do other work, so entries stay until these have read them. If one of them has written the rows so far, name it with --group.", showAll(groups))
	case len(named) == 1 && !hasWrittenNothing(named[0]):
		d.group = named[0]
		d.note("By its name, the consumer group %s has written the rows so far, and the flush takes its place. If it does other work, run init with --group none.", show(d.group))
	default:
		return d.offerGroups(refuse("can't tell whether a consumer group of %s has written the rows so far: it has %s", show(d.chosen[0].Name), showAll(groups)), possible)
	}
	return nil
}

// listConsumerGroups returns the application's groups that a file can name.
func (d *draft) listConsumerGroups() (groups []string) {
	for _, k := range d.chosen {
		groups = append(groups, k.Groups...)
	}
	return slices.DeleteFunc(distinct(groups), func(group string) bool { return group == ownGroup || group == "" || !utf8.ValidString(group) })
}

// namesWriter reports whether the name of a group says that it writes the rows, and nothing else: search-sync does not.
func (d *draft) namesWriter(group string) bool {
	known := vocabulary(slices.Concat(writerWords, neutralWords, d.tableWords(), d.keyWords()))
	return writerWords.hasAny(stems(group)) && len(known.without(stems(group))) == 0
}

func (d *draft) offerGroups(cause *refusal, groups []string) *refusal {
	cause.isChoice = true
	cause.offering(d.Options, "no group has: write all entries, and keep them until each group has read them", func(o *Options) { o.Group = noGroup })
	for _, group := range groups {
		cause.offering(d.Options, show(group)+" has, and stops for good: leave out what it has acknowledged, and take its place", func(o *Options) { o.Group = group })
	}
	return cause
}
