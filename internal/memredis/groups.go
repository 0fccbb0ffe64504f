package memredis

import (
	"maps"
	"slices"
	"strings"
)

// A group is a consumer group of a stream. It does not tell its consumers apart.
type group struct {
	last      EntryID
	consumers int       // 1 once it has got entries
	pending   []EntryID // in their order; a change replaces the slice, so that clones can share it
}

func (v *Value) findGroup(name string) group {
	g, exists := v.groups[name]
	require(exists, "NOGROUP No such key or consumer group")
	return g
}

func (s *Server) openStream(key string) *Value {
	require(s.find(key) != nil, "ERR no such key")
	return s.open(key, Stream)
}

// changeGroup runs XGROUP CREATE and XGROUP SETID.
func changeGroup(s *Server, args []string) any {
	v, name := s.openStream(args[1]), args[2]
	g, exists := v.groups[name]
	if strings.EqualFold(args[0], "CREATE") {
		require(!exists, "BUSYGROUP Consumer Group name already exists")
	} else {
		require(strings.EqualFold(args[0], "SETID"), badSyntax)
		g = v.findGroup(name)
	}

	g.last = v.lastID
	if args[3] != "$" {
		g.last = parseID(args[3], 0)
	}

	if v.groups == nil {
		v.groups = make(map[string]group)
	}

	v.groups[name] = g
	return statusOK
}

// describeGroups runs XINFO GROUPS.
func describeGroups(s *Server, args []string) any {
	require(strings.EqualFold(args[0], "GROUPS"), badSyntax)
	v := s.openStream(args[1])
	list := []any{}
	for _, name := range slices.Sorted(maps.Keys(v.groups)) {
		g := v.groups[name]
		list = append(list, []any{"name", name, "consumers", g.consumers, "pending", len(g.pending), "last-delivered-id", g.last.String()})
	}

	return list
}

// deliverEntries runs XREADGROUP GROUP name consumer COUNT n STREAMS key >.
func deliverEntries(s *Server, args []string) any {
	require(args[7] == ">", badSyntax)
	key, name := args[6], args[1]
	v := s.open(key, Stream)
	g := v.findGroup(name)
	entries := v.getEntries("("+g.last.String(), "+", args[3:5], slices.All)
	if entries == nil {
		return nil
	}

	g.consumers, g.pending = 1, slices.Clone(g.pending)
	for _, e := range v.Entries[v.findBound("("+g.last.String(), false):][:len(entries)] {
		g.last, g.pending = e.ID, append(g.pending, e.ID)
	}

	slices.SortFunc(g.pending, func(a, b EntryID) int { return slices.Compare(a[:], b[:]) }) // SETID can move a group back
	g.pending = slices.Compact(g.pending)
	v.groups[name] = g
	return []any{[]any{key, entries}}
}

// listPending runs XPENDING. Its replies end after the IDs.
func listPending(v *Value, args []string) any {
	ids := v.findGroup(args[0]).pending
	if len(args) == 1 && len(ids) == 0 {
		return []any{0, nil, nil}
	}

	if len(args) == 1 {
		return []any{len(ids), ids[0].String(), ids[len(ids)-1].String()}
	}

	require(len(args) == 4, badSyntax)
	var pending Value
	for _, id := range ids {
		pending.Entries = append(pending.Entries, Entry{ID: id})
	}

	return pending.getEntries(args[1], args[2], []string{"COUNT", args[3]}, slices.All)
}

func acknowledgeEntries(v *Value, args []string) any {
	g, exists := v.groups[args[0]]
	if !exists {
		return 0
	}

	before := len(g.pending)
	g.pending = slices.DeleteFunc(slices.Clone(g.pending), func(id EntryID) bool { return slices.Contains(args[1:], id.String()) })
	v.groups[args[0]] = g
	return before - len(g.pending)
}

// trimEntries runs XTRIM. With ~ it removes nothing, as Redis does as long as a stream has one node that is partly needed.
func trimEntries(v *Value, args []string) any {
	if args[1] == "~" {
		return 0
	}

	require(len(args) == 2, badSyntax)
	var removed int
	if strings.EqualFold(args[0], "MINID") {
		removed = v.findBound(args[1], false)
	} else {
		removed = v.Len() - parseCount(args[1], v.Len())
	}

	v.Entries = v.Entries[removed:]
	return removed
}
