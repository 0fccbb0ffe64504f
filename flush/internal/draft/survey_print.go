package draft

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// formatSurvey formats the survey. Patterns with a table come first.
func formatSurvey(findings []finding, given Meaning, survey *sample.Survey, hasDatabase bool) string {
	if survey.Seen == 0 {
		return "No application keys found. Check the Redis URL, including its database number.\n"
	}
	findings = lists.SortByRank(findings, func(f finding) []int { return []int{oneIf(f.flags.Table != ""), f.group.Count} })
	var out strings.Builder
	lines := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)
	atLeast := ""
	listed := 0
	if survey.TimedOut {
		atLeast = "+"
	}
	fmt.Fprintln(lines, "PATTERN\tTYPE\tKEYS\tTABLE\tNEXT STEP")
	for _, f := range findings[:min(len(findings), maxListed)] {
		listed += f.group.Count
		fmt.Fprintf(lines, "%s\t%s\t%s\t%s\t%s\n", f.flags.Keys, text.Line(f.group.Sample[0].Type), strconv.Itoa(f.group.Count)+atLeast, cmp.Or(f.flags.Table, "-"), f.nextStep())
	}
	_ = lines.Flush() // a strings.Builder never fails
	out.WriteString("\n")
	if survey.TimedOut {
		fmt.Fprintf(&out, "The scan stopped after %s and %d keys, so rare patterns may be missing.\n", sample.SurveySearch, survey.Seen)
	}
	if listed < survey.Seen {
		fmt.Fprintf(&out, "Not listed: %s with rare patterns or binary names.\n", text.Count(survey.Seen-listed, "key", "keys"))
	}
	if !hasDatabase {
		out.WriteString("Pass --database URL to get a suggested table for each pattern.\n")
	}
	out.WriteString("Each command prints a config file. Without --table, the file creates a new table.\n")
	out.WriteString("If part of a pattern varies, such as a country code, replace it with * to include the other values.\n")
	if given != "" {
		return out.String()
	}
	out.WriteString("Add the --as that describes the job you are replacing, or would have written:\n")
	for _, as := range []Meaning{Totals, Increments, Queue, Copy} {
		fmt.Fprintf(&out, "  --as %-11s %s\n", as, meanings[as])
	}
	return out.String()
}

// nextStep returns the command to suggest, or the reason why there is none.
func (f *finding) nextStep() string {
	switch _, isKnown := rows.ShapeOf(f.group.Sample[0].Type); {
	case !isKnown:
		return "none: unsupported type"
	case sample.FindLibrary(f.group.Sample) != "":
		return "none: these keys belong to " + sample.FindLibrary(f.group.Sample)
	case f.group.Sample[0].IsHyperLogLog():
		return "none: a flush job can't count a HyperLogLog"
	case f.flags.Table == "" && f.group.Sample[0].Type == rows.String && !strings.Contains(f.group.Form, sample.Wildcard):
		return "none: the name has no ID to identify a row"
	}
	return f.flags.commandLine()
}
