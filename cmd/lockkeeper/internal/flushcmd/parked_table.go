package flushcmd

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// minParkedGroup is the number of entries with one reason from which a table of their own saves space.
const minParkedGroup = 3

// parkedTable formats the entries that are shown, out of total.
func parkedTable(l cli.Layout, shown []flush.Parked, total int) []string {
	var lines []string
	others := shown
	if l.IsTerminal() {
		others = nil
		for _, group := range monitor.GroupParked(shown) {
			if len(group) < minParkedGroup {
				others = append(others, group...)
				continue
			}

			lines = append(lines, l.GroupTable(countEntries(len(group)), parkedRows(l, group))...)
		}
	}

	if len(others) > 0 {
		lines = append(lines, l.Table(parkedRows(l, others))...)
	}

	if left := total - len(shown); left > 0 {
		lines = append(lines, fmt.Sprintf("and %s; --limit 0 lists all", text.Count(left, "more", "more")))
	}

	isCut := func(p flush.Parked) bool { return cli.TextWidth(text.QuoteName(p.Name())) > maxNameWidth }
	if !l.IsTerminal() && slices.ContainsFunc(shown, isCut) {
		lines = append(lines, "--json shows long names in full")
	}

	return lines[1:] // a table starts with an empty line
}

// In piped output, longer names and values are shortened, because one of them would pad every row.
const (
	maxNameWidth  = 80
	maxValueWidth = 40
)

// parkedRows returns the function that fills a table with entries.
func parkedRows(l cli.Layout, list []flush.Parked) func(addRow func(cells ...string)) {
	shorten := cli.CutMiddle
	if l.IsTerminal() {
		shorten = func(value string, _ int) string { return value }
	}

	hasValues := slices.ContainsFunc(list, func(p flush.Parked) bool { return p.Field != "" || p.Value != "" })
	return func(addRow func(cells ...string)) {
		row := func(cells ...string) {
			if !hasValues {
				cells = slices.Delete(cells, 1, 3)
			}

			addRow(cells...)
		}
		row("NAME", "FIELD", "VALUE", "TABLE", "COLUMN", "CODE", "ATTEMPTS", "LAST", "REASON")
		for i := range list {
			p := &list[i]
			row(shorten(text.QuoteName(p.Name()), maxNameWidth),
				text.OrDash(shorten(text.Line(p.Field), maxValueWidth)), text.OrDash(shorten(text.Line(p.Value), maxValueWidth)),
				text.OrDash(p.Table), text.OrDash(p.Column), text.OrDash(p.Code), strconv.Itoa(p.Attempts), cli.FormatTime(p.Last), p.Reason)
		}
	}
}
