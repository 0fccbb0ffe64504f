package schedulecmd

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
)

// The file alone can't say what the job of a line is called. A single line keeps its name when its variables change,
// so that name has no part of them; but then two equal lines can't both have the name that each would have alone. So
// Redis has a record of each job, and this file finds the record of each line. It does no I/O.

// A jobRecord has the names of one job of a crontab, and the variables of its line as config.CronLine has them.
type jobRecord struct {
	Name       string            `json:"name"`
	FormerName string            `json:"former_name,omitempty"`
	Variables  map[string]string `json:"variables,omitempty"`
	IsDeleted  bool              `json:"deleted,omitempty"` // the file that was started last has only other equal lines
}

func (r jobRecord) hasName(name string) bool { return r.Name == name || r.FormerName == name }

func (r jobRecord) hasSameNames(other jobRecord) bool {
	return r.Name == other.Name && r.FormerName == other.FormerName
}

// A recordGroup has the records of equal lines, also of those that this file does not have.
type recordGroup []jobRecord

func (g recordGroup) hasName(name string) bool {
	return slices.ContainsFunc(g, func(r jobRecord) bool { return r.hasName(name) })
}

// jobRecords has the records of a schedule, by the BaseName of their lines.
type jobRecords map[string]recordGroup

// A naming has the facts from which the jobs of a crontab get their names.
type naming struct {
	jobs []config.Command // with the names from the file

	// current has the record of each job that this process runs already. It is nil at the start.
	current []jobRecord

	// stored has the numbered names under which Redis has a job.
	stored map[string]bool

	// followsRelease makes each job share its ticks with the one that a release makes of the same line.
	followsRelease bool
}

// apply returns the record of each job, and the records that Redis should have.
func (n *naming) apply(before jobRecords) (ofJobs []jobRecord, after jobRecords) {
	groups := make(map[string][]int)
	for i := range n.jobs {
		base := n.jobs[i].Line.BaseName
		groups[base] = append(groups[base], i)
	}

	ofJobs, after = make([]jobRecord, len(n.jobs)), make(jobRecords)
	maps.Copy(after, before)
	for base, jobs := range groups {
		after[base] = n.applyToGroup(before[base], jobs, ofJobs)
	}

	return ofJobs, after
}

// applyToGroup sets the records of jobs with equal lines in ofJobs, and returns the group as Redis should have it.
func (n *naming) applyToGroup(before recordGroup, jobs []int, ofJobs []jobRecord) recordGroup {
	lines := make([]*config.CronLine, len(jobs))
	for i, job := range jobs {
		lines[i] = n.jobs[job].Line
	}

	group, places := slices.Clone(before), n.match(before, jobs)
	isStart := n.current == nil // only a start changes records, or processes with different files would do so in turns
	if isStart {
		for place := range group {
			group[place].IsDeleted = !slices.Contains(places, place)
		}
	}

	for i, job := range jobs {
		switch {
		case places[i] == noRecord:
			places[i] = len(group)
			group = append(group, group.withFreeNames(n.newRecord(job, len(before) == 0), lines[i]))
		case isStart:
			group[places[i]].Variables = lines[i].Variables
		}
	}

	if n.followsRelease {
		group.renumber(lines, places)
	}

	for i, line := range lines {
		record := &group[places[i]]
		isInPlace := record.Name == line.NumberedName
		if isInPlace && line.UntrimmedName != "" && !group.hasName(line.UntrimmedName) {
			record.FormerName = line.UntrimmedName
		}

		ofJobs[jobs[i]] = *record
		if isInPlace && line.UntrimmedName == "" { // the white space is gone, and so is the need for the former name
			ofJobs[jobs[i]].FormerName = ""
		}
	}

	return slices.DeleteFunc(group, func(r jobRecord) bool { return r.Name == "" })
}

// newRecord returns the record that a job without one should get. isFirst is true if no equal line has a record.
func (n *naming) newRecord(job int, isFirst bool) jobRecord {
	command, line := &n.jobs[job], n.jobs[job].Line
	switch {
	case n.current != nil: // Redis has lost it
		return jobRecord{n.current[job].Name, n.current[job].FormerName, line.Variables, !isFirst}
	case !isFirst: // what Redis has under the numbered name is of another line
		return jobRecord{command.Name, "", line.Variables, false}
	case n.stored[line.NumberedName], line.UntrimmedName != "": // a job can't have two former names
		return jobRecord{line.NumberedName, line.UntrimmedName, line.Variables, false}
	}

	return jobRecord{command.Name, command.FormerName, line.Variables, false}
}

// withFreeNames returns a new record without names that others have.
func (g recordGroup) withFreeNames(r jobRecord, line *config.CronLine) jobRecord {
	if g.hasName(r.Name) {
		r.Name = line.VariantName
	}

	for number := 2; g.hasName(r.Name); number++ {
		r.Name = line.VariantName + "-" + strconv.Itoa(number)
	}

	if g.hasName(r.FormerName) {
		r.FormerName = ""
	}

	return r
}

// renumber gives the record of each line the name that a release has for it, if possible as its former name. Records
// of other lines lose these names.
func (g recordGroup) renumber(lines []*config.CronLine, places []int) {
	wanted := make(recordGroup, len(lines))
	for i, line := range lines {
		r := g[places[i]]
		wanted[i] = jobRecord{r.Name, line.NumberedName, r.Variables, r.IsDeleted}
		if isNumbered(r.Name, line) || line.UntrimmedName != "" {
			wanted[i] = jobRecord{line.NumberedName, line.UntrimmedName, r.Variables, r.IsDeleted}
		}
	}

	for i := range g {
		if wanted.hasName(g[i].Name) {
			g[i].Name = ""
		}

		if wanted.hasName(g[i].FormerName) {
			g[i].FormerName = ""
		}
	}

	for i, place := range places {
		g[place] = wanted[i]
	}
}

// isNumbered reports whether a name of a line has no hash of variables, which is longer than any number.
func isNumbered(name string, line *config.CronLine) bool {
	return strings.HasPrefix(name, line.BaseName) && len(name) < len(line.VariantName)
}

const noRecord = -1

// match returns the index of each job's record in a group, or noRecord. A line gets the record with the same variables.
// If there is none, it is compared with the lines of the file that was started last. That comparison is the same in
// both directions, so the processes that still run the other file keep their names.
func (n *naming) match(g recordGroup, jobs []int) []int {
	places, isTaken := slices.Repeat([]int{noRecord}, len(jobs)), make([]bool, len(g))
	take := func(fits func(line, place int) bool) {
		for line := range jobs {
			for place := range g {
				if places[line] == noRecord && !isTaken[place] && fits(line, place) {
					places[line], isTaken[place] = place, true
				}
			}
		}
	}
	var file, lastFile []variables
	var lastPlaces []int
	for _, job := range jobs {
		file = append(file, n.jobs[job].Line.Variables)
	}

	for place, r := range g {
		if !r.IsDeleted {
			lastFile = append(lastFile, r.Variables)
			lastPlaces = append(lastPlaces, place)
		}
	}

	take(func(line, place int) bool { return maps.Equal(file[line], g[place].Variables) })
	take(func(line, place int) bool { // a process keeps the job of a line that later files have changed and deleted
		return n.current != nil && g[place].IsDeleted && g[place].Name == n.current[jobs[line]].Name
	})
	if !slices.Contains(places, noRecord) {
		return places
	}

	lines, lastLines := identify(file), identify(lastFile)
	for _, fits := range likenesses {
		take(func(line, place int) bool {
			last := slices.Index(lastPlaces, place)
			return last >= 0 && fits.only(lines[line], lastLines[last], lastLines) && fits.only(lastLines[last], lines[line], lines)
		})
	}

	return places
}

type variables = map[string]string

// An identity has the variables of a line, and the names of those that tell it from the equal lines of its file.
type identity struct {
	all     variables
	telling []string
}

// identify returns the identity of each equal line of a file. Two lines are told apart by the variables for which they
// have different values. Only if there are none, those count that just one of them has.
func identify(file []variables) []identity {
	lines := make([]identity, len(file))
	for i, own := range file {
		var telling []string
		for _, other := range file {
			names := slices.AppendSeq(slices.Collect(maps.Keys(own)), maps.Keys(other))
			hasClash := clash(own, other, names)
			telling = append(telling, slices.DeleteFunc(names, func(name string) bool {
				return own[name] == other[name] || hasClash && (own[name] == "" || other[name] == "")
			})...)
		}

		slices.Sort(telling)
		lines[i] = identity{own, slices.Compact(telling)}
	}

	return lines
}

// clash reports whether both have one of these variables, with different values.
func clash(a, b variables, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return a[name] != "" && b[name] != "" && a[name] != b[name] })
}

// holdsFor reports whether what tells a line apart is the same for a line of another file.
func (l identity) holdsFor(other identity) bool {
	return !slices.ContainsFunc(l.telling, func(name string) bool { return l.all[name] != other.all[name] })
}

// A likeness reports whether lines of two files may be the same job.
type likeness func(a, b identity) bool

// likenesses has the closest one first. What tells the lines apart is unchanged as both files see it, or as one of
// them does, or it has at least no other value.
var likenesses = []likeness{
	func(a, b identity) bool { return a.holdsFor(b) && b.holdsFor(a) },
	func(a, b identity) bool { return a.holdsFor(b) || b.holdsFor(a) },
	func(a, b identity) bool { return !clash(a.all, b.all, a.telling) && !clash(a.all, b.all, b.telling) },
}

// only reports whether a is like b, and like no line of b's file with other variables.
func (fits likeness) only(a, b identity, file []identity) bool {
	return fits(a, b) && !slices.ContainsFunc(file, func(other identity) bool { return fits(a, other) && !maps.Equal(other.all, b.all) })
}

// withNames returns the timetable with the names of a record for each job.
func (t timetable) withNames(records []jobRecord) timetable {
	named := *t.Schedule
	named.Jobs = slices.Clone(t.Jobs)
	for i, r := range records {
		named.Jobs[i].Name, named.Jobs[i].FormerName = r.Name, r.FormerName
	}

	return timetable{&named}
}
