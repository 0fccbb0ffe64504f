package schedulecmd

import (
	"maps"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
)

// A crontab alone doesn't determine its job names. An entry must keep its name when its variables change, so the
// name can't depend on them. But duplicate entries, which differ at most in their variables, need distinct names.
// Redis therefore stores a record for each job, and this file matches entries to records. It does no I/O.

// A jobRecord holds a crontab job's derived names and its entry's variables, as in config.CronLine.
type jobRecord struct {
	Name       string            `json:"name"`
	FormerName string            `json:"former_name,omitempty"`
	Variables  map[string]string `json:"variables,omitempty"`
	IsDeleted  bool              `json:"deleted,omitempty"` // the most recently started file has only duplicates of this entry
}

func (r jobRecord) hasName(name string) bool { return r.Name == name || r.FormerName == name }

func (r jobRecord) hasSameNames(other jobRecord) bool {
	return r.Name == other.Name && r.FormerName == other.FormerName
}

// A recordGroup holds the records of duplicate entries, including entries that are not in this file.
type recordGroup []jobRecord

func (g recordGroup) hasName(name string) bool {
	return slices.ContainsFunc(g, func(r jobRecord) bool { return r.hasName(name) })
}

// jobRecords holds a schedule's records, keyed by their entries' BaseName. That applies even if BaseName is a value,
// because existing records are stored under it.
type jobRecords map[string]recordGroup

// A naming holds the inputs for naming a crontab's jobs.
type naming struct {
	jobs []config.Command // with the names from the file

	// current holds the records of the jobs that this scheduler already runs. It is nil at startup.
	current []jobRecord

	// stored is the set of numbered names that exist as jobs in Redis.
	stored map[string]bool
}

// apply returns each job's record, and the records to store in Redis.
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

// applyToGroup fills in ofJobs for a set of duplicate entries, and returns the group to store in Redis.
func (n *naming) applyToGroup(before recordGroup, jobs []int, ofJobs []jobRecord) recordGroup {
	lines := make([]*config.CronLine, len(jobs))
	for i, job := range jobs {
		lines[i] = n.jobs[job].Line
	}

	group, indexes := slices.Clone(before), n.match(before, jobs)
	isStart := n.current == nil // update only at startup, or schedulers with different files would keep overwriting each other
	if isStart {
		for index := range group {
			group[index].IsDeleted = !slices.Contains(indexes, index)
		}
	}

	for i, job := range jobs {
		switch {
		case indexes[i] == noRecord:
			indexes[i] = len(group)
			group = append(group, group.withFreeNames(n.newRecord(job, len(before) == 0), lines[i]))
		case isStart:
			group[indexes[i]].Variables = lines[i].Variables
		}
	}

	for i, line := range lines {
		record := &group[indexes[i]]
		isInPlace := record.Name == line.NumberedName
		if isInPlace && line.UntrimmedName != "" && !group.hasName(line.UntrimmedName) {
			record.FormerName = line.UntrimmedName
		}

		ofJobs[jobs[i]] = *record
		if isInPlace && line.UntrimmedName == "" { // without the extra whitespace, the former name isn't needed
			ofJobs[jobs[i]].FormerName = ""
		}
	}

	return slices.DeleteFunc(group, func(r jobRecord) bool { return r.Name == "" })
}

// newRecord creates a record for a job that has none. isFirst means that none of its duplicates has one either.
func (n *naming) newRecord(job int, isFirst bool) jobRecord {
	line := n.jobs[job].Line
	switch {
	case n.current != nil: // Redis has lost it
		return jobRecord{n.current[job].Name, n.current[job].FormerName, line.Variables, !isFirst}
	case !isFirst: // the numbered name in Redis belongs to another entry
		return jobRecord{line.Name, "", line.Variables, false}
	case n.stored[line.NumberedName], n.stored[line.UntrimmedName]:
		return jobRecord{line.NumberedName, line.UntrimmedName, line.Variables, false}
	case line.UntrimmedName != "" && !line.IsBaseNameValue: // a job can't have two former names
		return jobRecord{line.NumberedName, line.UntrimmedName, line.Variables, false}
	}

	return jobRecord{line.Name, line.FormerName, line.Variables, false}
}

// withFreeNames returns r with names that don't conflict with the group's.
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

const noRecord = -1

// match returns the index of each job's record in g, or noRecord. An entry matches the record with the same
// variables. Failing that, it is compared with the entries of the most recently started file. The comparison is
// symmetric, so schedulers that still run the other file keep their names.
func (n *naming) match(g recordGroup, jobs []int) []int {
	indexes, isTaken := slices.Repeat([]int{noRecord}, len(jobs)), make([]bool, len(g))
	take := func(fits func(line, index int) bool) {
		for line := range jobs {
			for index := range g {
				if indexes[line] == noRecord && !isTaken[index] && fits(line, index) {
					indexes[line], isTaken[index] = index, true
				}
			}
		}
	}
	var file, lastFile []variables
	var lastIndexes []int
	for _, job := range jobs {
		file = append(file, n.jobs[job].Line.Variables)
	}

	for index, r := range g {
		if !r.IsDeleted {
			lastFile = append(lastFile, r.Variables)
			lastIndexes = append(lastIndexes, index)
		}
	}

	take(func(line, index int) bool { return maps.Equal(file[line], g[index].Variables) })
	take(func(line, index int) bool { // keep a running job whose entry newer files changed and then deleted
		return n.current != nil && g[index].IsDeleted && g[index].Name == n.current[jobs[line]].Name
	})
	if !slices.Contains(indexes, noRecord) {
		return indexes
	}

	lines, lastLines := identify(file), identify(lastFile)
	for _, fits := range matchRules {
		take(func(line, index int) bool {
			last := slices.Index(lastIndexes, index)
			return last >= 0 && fits.only(lines[line], lastLines[last], lastLines) && fits.only(lastLines[last], lines[line], lines)
		})
	}

	return indexes
}

type variables = map[string]string

// An identity holds an entry's variables, and the names of those that distinguish it from its duplicates.
type identity struct {
	all            variables
	distinguishing []string
}

// identify returns the identity of each duplicate entry in a file. Two entries are distinguished by the variables
// that they set to different values or, if there are none, by those that only one of them sets.
func identify(file []variables) []identity {
	lines := make([]identity, len(file))
	for i, own := range file {
		var distinguishing []string
		for _, other := range file {
			names := slices.AppendSeq(slices.Collect(maps.Keys(own)), maps.Keys(other))
			hasClash := clash(own, other, names)
			distinguishing = append(distinguishing, slices.DeleteFunc(names, func(name string) bool {
				return own[name] == other[name] || hasClash && (own[name] == "" || other[name] == "")
			})...)
		}

		slices.Sort(distinguishing)
		lines[i] = identity{own, slices.Compact(distinguishing)}
	}

	return lines
}

// clash reports whether a and b set any of the named variables to different values.
func clash(a, b variables, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return a[name] != "" && b[name] != "" && a[name] != b[name] })
}

// holdsFor reports whether an entry of another file has the same values for l's distinguishing variables.
func (l identity) holdsFor(other identity) bool {
	return !slices.ContainsFunc(l.distinguishing, func(name string) bool { return l.all[name] != other.all[name] })
}

// A matchRule reports whether entries from two files may be the same job.
type matchRule func(a, b identity) bool

// matchRules are ordered from strictest to loosest: the distinguishing variables of both entries are unchanged,
// those of one entry are unchanged, or none of them has a conflicting value.
var matchRules = []matchRule{
	func(a, b identity) bool { return a.holdsFor(b) && b.holdsFor(a) },
	func(a, b identity) bool { return a.holdsFor(b) || b.holdsFor(a) },
	func(a, b identity) bool {
		return !clash(a.all, b.all, a.distinguishing) && !clash(a.all, b.all, b.distinguishing)
	},
}

// only reports whether a matches b, and no entry in b's file that has different variables.
func (fits matchRule) only(a, b identity, file []identity) bool {
	return fits(a, b) && !slices.ContainsFunc(file, func(other identity) bool { return fits(a, other) && !maps.Equal(other.all, b.all) })
}

// withNames returns a copy of f in which each job has the names from its record.
func (f scheduleFile) withNames(records []jobRecord) scheduleFile {
	named := *f.Schedule
	named.Jobs = slices.Clone(f.Jobs)
	for i, r := range records {
		named.Jobs[i].SetDerivedNames(r.Name, r.FormerName)
	}

	return scheduleFile{&named}
}
