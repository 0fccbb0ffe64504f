package memredis

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"iter"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

func countElements(v *Value, _ []string) any { return v.Len() }

// forEach makes a command that adds or removes each of its arguments, and returns how many it has.
func forEach(change func(v *Value, element string)) func(*Value, []string) any {
	return func(v *Value, elements []string) any {
		size := v.Len()
		for _, element := range elements {
			change(v, element)
		}

		return max(size-v.Len(), v.Len()-size)
	}
}

func (v *Value) getField(field string) any {
	if text, found := v.Fields[field]; found {
		return text
	}

	return nil
}

func getFields(v *Value, fields []string) any {
	texts := make([]any, len(fields))
	for i, field := range fields {
		texts[i] = v.getField(field)
	}

	return texts
}

func (v *Value) fieldNames() []string { return slices.Sorted(maps.Keys(v.Fields)) }

func (v *Value) fieldPairs(fields []string) []string {
	pairs := make([]string, 0, 2*len(fields))
	for _, field := range fields {
		pairs = append(pairs, field, v.Fields[field])
	}

	return pairs
}

func setFields(v *Value, pairs []string) any {
	require(len(pairs)%2 == 0, badCount)
	size := v.Len()
	if size == 0 {
		v.Fields = make(map[string]string)
	}

	for pair := range slices.Chunk(pairs, 2) {
		v.Fields[pair[0]] = pair[1]
	}

	return v.Len() - size
}

func (v *Value) addToField(field string, add adder) any {
	sum, reply := add(cmp.Or(v.getField(field), "0").(string))
	setFields(v, []string{field, sum})
	return reply
}

// findMember returns the position of a member of a set or sorted set, or the one that it would get.
func (v *Value) findMember(member string) (position int, found bool) {
	return slices.BinarySearchFunc(v.Members, member, func(a, b string) int {
		return cmp.Or(cmp.Compare(v.Scores[a], v.Scores[b]), strings.Compare(a, b))
	})
}

func (v *Value) addMember(member string) {
	if i, found := v.findMember(member); !found {
		v.Members = slices.Insert(v.Members, i, member)
	}
}

func (v *Value) removeMember(member string) {
	if i, found := v.findMember(member); found {
		v.Members = slices.Delete(v.Members, i, i+1)
		delete(v.Scores, member)
	}
}

func (v *Value) setScore(member string, score float64) {
	require(!math.IsNaN(score), badFloat)
	if v.Scores == nil {
		v.Scores = make(map[string]float64)
	}

	v.removeMember(member)
	v.Scores[member] = score
	v.addMember(member)
}

func setScores(v *Value, args []string) any {
	size, option := v.Len(), strings.ToUpper(args[0])
	if slices.Contains([]string{"NX", "XX", "GT", "LT"}, option) {
		args = args[1:]
	}

	require(len(args)%2 == 0, badSyntax)
	for pair := range slices.Chunk(args, 2) {
		parseFloat(pair[0]) // one bad score refuses the whole command
	}

	for pair := range slices.Chunk(args, 2) {
		score := parseFloat(pair[0])
		switch old, found := v.Scores[pair[1]]; {
		case !found && option == "XX", found && option == "NX":
		case found && option == "GT" && score <= old, found && option == "LT" && score >= old:
		default:
			v.setScore(pair[1], score)
		}
	}

	return v.Len() - size
}

func addToScore(v *Value, args []string) any {
	v.setScore(args[1], v.Scores[args[1]]+parseFloat(args[0]))
	return getScore(v, args[1:])
}

func getScore(v *Value, args []string) any {
	if score, found := v.Scores[args[0]]; found {
		return formatFloat(score)
	}

	return nil
}

func getRank(v *Value, args []string) any {
	if i, found := v.findMember(args[0]); found {
		return i
	}

	return nil
}

func getRange(v *Value, args []string) any {
	from, to := parseRange(args, v.Len())
	if len(args) == 2 {
		return v.Members[from:to]
	}

	require(strings.EqualFold(args[2], "WITHSCORES"), badSyntax)
	return v.scorePairs(v.Members[from:to])
}

func (v *Value) scorePairs(members []string) (pairs []string) {
	for _, member := range members {
		pairs = append(pairs, member, formatFloat(v.Scores[member]))
	}

	return pairs
}

// scanElements makes HSCAN, SSCAN or ZSCAN. The cursor is the number of a page, and each name has its page for good.
func scanElements(kind Kind) func(*Server, []string) any {
	return func(s *Server, args []string) any {
		v, page, pages := s.open(args[0], kind), parseInt(args[1]), int64(max(1, s.ScanPages))
		names := slices.DeleteFunc(append(v.fieldNames(), v.Members...), func(name string) bool {
			return int64(crc32.ChecksumIEEE([]byte(name)))%pages != page
		})
		args[1] = "0"
		switch names = filterScan(names, args[1:]); kind {
		case Hash:
			names = v.fieldPairs(names)
		case SortedSet:
			names = v.scorePairs(names)
		}

		return []any{strconv.FormatInt((page+1)%pages, 10), names}
	}
}

func removeByRank(v *Value, args []string) any {
	from, to := parseRange(args, v.Len())
	return forEach((*Value).removeMember)(v, slices.Clone(v.Members[from:to]))
}

func removeByScore(v *Value, args []string) any {
	parseBound := func(text string) (score float64, excluded bool) {
		text, excluded = strings.CutPrefix(text, "(")
		return parseFloat(text), excluded
	}
	low, lowExcluded := parseBound(args[0])
	high, highExcluded := parseBound(args[1])
	return forEach((*Value).removeMember)(v, slices.DeleteFunc(slices.Clone(v.Members), func(member string) bool {
		score := v.Scores[member]
		return score < low || score > high || (lowExcluded && score == low) || (highExcluded && score == high)
	}))
}

func removeElements(v *Value, args []string) any {
	count, removed := parseInt(args[0]), int64(0)
	if count < 0 {
		count = -count
		slices.Reverse(v.Members)
		defer func() { slices.Reverse(v.Members) }()
	}

	v.Members = slices.DeleteFunc(v.Members, func(element string) bool {
		if element != args[1] || (count > 0 && removed == count) {
			return false
		}

		removed++
		return true
	})
	return removed
}

func setElement(v *Value, args []string) any {
	from, to := parseRange([]string{args[0], args[0]}, v.Len())
	require(from < to, "ERR index out of range")
	v.Members[from] = args[1]
	return statusOK
}

func popFirst(v *Value, args []string) any {
	members, n := v.Members, min(1, v.Len())
	if len(args) > 0 {
		n = parseCount(args[0], v.Len())
	}

	v.Members = members[n:]
	switch {
	case len(args) > 0 && (len(members) > 0 || v.Kind == Set):
		return members[:n]
	case n == 0:
		return nil
	}

	return members[0]
}

func popLast(v *Value, args []string) any {
	slices.Reverse(v.Members)
	defer func() { slices.Reverse(v.Members) }()

	return popFirst(v, args)
}

// An Entry is one entry of a stream.
type Entry struct {
	ID    EntryID
	Pairs []string // field, value, field, value
}

// An EntryID is a time in milliseconds and a sequence number.
type EntryID [2]uint64

func (id EntryID) String() string { return fmt.Sprintf("%d-%d", id[0], id[1]) }

// parseID reads an ID. One that has only a time gets the given sequence number.
func parseID(text string, sequence uint64) EntryID {
	switch text {
	case "-":
		return EntryID{}
	case "+":
		return EntryID{math.MaxUint64, math.MaxUint64}
	}

	id := EntryID{0, sequence}
	for i, part := range strings.SplitN(text, "-", 2) {
		var err error
		id[i], err = strconv.ParseUint(part, 10, 64)
		require(err == nil, badSyntax)
	}

	return id
}

// findBound turns the start or the end of a range of IDs into the bound of a slice.
func (v *Value) findBound(text string, isEnd bool) int {
	text, excluded := strings.CutPrefix(text, "(")
	id := parseID(text, 0)
	if isEnd {
		id = parseID(text, math.MaxUint64)
	}

	i, found := slices.BinarySearchFunc(v.Entries, id, func(e Entry, id EntryID) int { return slices.Compare(e.ID[:], id[:]) })
	if found && excluded != isEnd {
		i++
	}

	return i
}

func (v *Value) getEntries(start, end string, options []string, order func([]Entry) iter.Seq2[int, Entry]) []any {
	from, to, count := v.findBound(start, false), v.findBound(end, true), v.Len()
	if len(options) > 0 {
		require(len(options) == 2 && strings.EqualFold(options[0], "COUNT"), badSyntax)
		count = parseCount(options[1], count)
	}

	var entries []any
	for _, e := range order(v.Entries[from:max(from, to)]) {
		if len(entries) == count {
			break
		}

		entries = append(entries, []any{e.ID.String(), e.Pairs})
	}

	return entries
}

func addEntry(s *Server, args []string) any {
	key, args := args[0], args[1:]
	v := s.open(key, Stream)
	keep := v.Len() + 1
	if strings.EqualFold(args[0], "MAXLEN") {
		if args[1] == "~" || args[1] == "=" {
			args = args[1:]
		}

		keep, args = parseCount(args[1], keep), args[2:]
	}

	require(len(args) >= 3 && len(args)%2 == 1, badSyntax)
	id := EntryID{uint64(s.now.UnixMilli()), 0}
	if args[0] != "*" {
		id = parseID(args[0], 0)
	} else if id[0] <= v.lastID[0] {
		id = EntryID{v.lastID[0], v.lastID[1] + 1}
	}

	require(slices.Compare(id[:], v.lastID[:]) > 0, "ERR The ID specified in XADD is equal or smaller than the target stream top item")
	v.Entries = append(v.Entries, Entry{id, args[1:]})
	v.Entries, v.lastID = v.Entries[len(v.Entries)-keep:], id
	s.values[key] = v
	return id.String()
}
