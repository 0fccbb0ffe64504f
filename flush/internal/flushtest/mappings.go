package flushtest

import (
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
)

// Columns parses column specs such as "sku text data.sku": a name, a type and an optional field.
func Columns(texts ...string) (columns []flush.Column) {
	for _, text := range texts {
		words := append(strings.Fields(text), "")
		columns = append(columns, flush.Column{Name: words[0], Type: flush.Type(words[1]), Field: words[2]})
	}

	return columns
}

// Overwritten is like [Columns], with merge: replace on each column.
func Overwritten(texts ...string) []flush.Column {
	columns := Columns(texts...)
	for i := range columns {
		columns[i].Overwrite = true
	}

	return columns
}

// Players is the default mapping. It writes each dirty player:{id} hash to a row.
func Players() flush.Mapping {
	return flush.Mapping{
		Keys:   "player:{id}",
		Table:  "player",
		Create: true,
		Key:    []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{
			{Name: "name", Type: flush.Text},
			{Name: "score", Field: "points", Type: flush.Int64},
		},
	}
}

// SelectPlayers reads the table of [Players].
const SelectPlayers = "SELECT id, name, score FROM player ORDER BY id"

// SelectScoreSum reads the number of players and the sum of their scores.
const SelectScoreSum = "SELECT count(*), coalesce(sum(score), 0) FROM player"

// ScannedPlayers is [Players] with scans, which may delete any number of rows.
func ScannedPlayers() flush.Mapping {
	m := Players()
	m.Scan = time.Hour
	m.ScanDeletes = 1
	return m
}

// FollowedPlayers is [Players] with follow. change may edit it, or be nil.
func FollowedPlayers(change func(m *flush.Mapping)) flush.Mapping {
	m := Players()
	if m.Follow = true; change != nil {
		change(&m)
	}

	return m
}

// TaggedPlayers is [Players] for keys with the hash tag of the job.
func TaggedPlayers() flush.Mapping {
	m := Players()
	m.Keys = "player:{{players}}:{id}"
	return m
}

// TaggedPrefix is the key prefix of [TaggedPlayers].
const TaggedPrefix = "player:{players}:"

// ListedUsers returns two mappings whose application records changes in a shared set. The set's own key also matches
// one of the patterns.
func ListedUsers() []flush.Mapping {
	id := []flush.Column{{Name: "id", Type: flush.Text}}
	return []flush.Mapping{
		{Keys: "user:{id}", Changed: "user:dirty", Missing: flush.Delete, Table: "users", Create: true, Key: id, Columns: []flush.Column{{Name: "name", Type: flush.Text}}},
		{Keys: "user:{id}:bio", Source: flush.Strings, Changed: "user:dirty", Table: "bios", Create: true, Key: id, Columns: []flush.Column{{Name: "bio", Type: flush.Text}}},
	}
}

// SelectUsers reads the first table of [ListedUsers].
const SelectUsers = "SELECT id, name FROM users ORDER BY id"

// Products takes columns from the JSON inside a field of a hash.
func Products() flush.Mapping {
	return flush.Mapping{
		Keys: "product:{id}", Follow: true, Table: "product", Create: true,
		Key: Columns("id int64"), Columns: Overwritten("sku text data.sku", "size int64 data.sizes.0", "name text"),
	}
}

// SelectProducts reads the table of [Products].
const SelectProducts = "SELECT id, sku, size, name FROM product ORDER BY id"

// Forms writes a whole hash to one column, as JSON.
func Forms() flush.Mapping {
	return flush.Mapping{Keys: "form:{id}", Follow: true, Table: "form", Create: true, Key: Columns("id int64"), Columns: Overwritten("answers json .", "size int64")}
}

// Carts writes a row for each field of a hash, and deletes the rows of removed fields.
func Carts() flush.Mapping {
	return flush.Mapping{
		Keys: "cart:{owner}", Each: &flush.Each{Name: "{sku}"}, Follow: true, Missing: flush.Delete, Table: "cart", Create: true,
		Key: Columns("sku text", "owner int64"), Columns: Columns("n int64 value"),
	}
}

// SelectCarts reads the table of [Carts].
const SelectCarts = "SELECT owner, sku, n FROM cart ORDER BY owner, sku"

// BannedSet writes a row for each member of one set, and deletes the rows of removed members.
func BannedSet() flush.Mapping {
	return flush.Mapping{Keys: "banned", Source: flush.Sets, Missing: flush.Delete, Table: "banned", Create: true, Columns: Columns("member text")}
}

// SelectBanned reads the table of [BannedSet].
const SelectBanned = "SELECT member FROM banned ORDER BY member"

// Leaderboard writes all members of a sorted set whenever one of them changes.
func Leaderboard() flush.Mapping {
	return flush.Mapping{
		Keys: "board", Source: flush.SortedSets, Each: &flush.Each{Name: "{name}"}, Missing: flush.Keep, Table: "board", Create: true,
		Key: []flush.Column{{Name: "name", Type: flush.Text}}, Columns: []flush.Column{{Name: "points", Field: "score", Type: flush.Int64}},
	}
}

// SelectPoints reads the table of [Leaderboard].
const SelectPoints = "SELECT name, points FROM board ORDER BY name"

// LogQueue appends the elements of a list to a table with an automatic id.
func LogQueue() flush.Mapping {
	return flush.Mapping{Keys: "log", Source: flush.Lists, Take: true, Table: "log", Create: true, Columns: []flush.Column{{Name: "line", Type: flush.Text}}}
}

// SelectLines reads the table of [LogQueue].
const SelectLines = "SELECT line FROM log ORDER BY id"

// WithKeepKeys returns a copy of m that resets consumed counters to 0 instead of deleting them.
func WithKeepKeys(m flush.Mapping) flush.Mapping {
	m.KeepKeys = true
	return m
}

// AllSources returns a mapping for every source type, plus one with a composite primary key.
func AllSources() []flush.Mapping {
	id := []flush.Column{{Name: "id", Type: flush.Int64}}
	return []flush.Mapping{
		Players(),
		{Keys: "player:{id}:stats:{day}", Table: "stats", Create: true,
			Key:     []flush.Column{{Name: "day", Type: flush.Date}, {Name: "player_id", Field: "id", Type: flush.Int64}},
			Columns: []flush.Column{{Name: "kills", Type: flush.Int64}}},
		{Keys: "greeting:{lang}", Table: "greeting", Create: true, Source: flush.Strings,
			Key: []flush.Column{{Name: "lang", Type: flush.Text}}, Columns: []flush.Column{{Name: "words", Type: flush.Text}}},
		{Keys: "visits:{id}", Table: "visits", Create: true, Source: flush.Strings,
			Key: id, Columns: []flush.Column{{Name: "n", Type: flush.Uint64}, {Name: "shown", Field: "value", Type: flush.Text}}},
		{Keys: "document:{id}", Table: "document", Create: true, Source: flush.Documents, Key: id,
			Columns: []flush.Column{
				{Name: "city", Field: "address.city", Type: flush.Text},
				{Name: "balance", Type: flush.Decimal(30, 2)},
				{Name: "address", Type: flush.JSON},
				{Name: "all_of_it", Field: ".", Type: flush.JSON},
			}},
		{Keys: "tags:{id}", Table: "tag", Create: true, Source: flush.Sets, Limit: 20, Key: id,
			Columns: []flush.Column{{Name: "tag", Field: "member", Type: flush.Text}}},
		{Keys: "queue:{id}", Table: "queue", Create: true, Source: flush.Lists, Limit: 20, Key: id,
			Columns: []flush.Column{{Name: "position", Type: flush.Int64}, {Name: "item", Field: "value", Type: flush.Text}}},
		{Keys: "board:{id}", Table: "board", Create: true, Source: flush.SortedSets, Limit: 20, Key: id,
			Columns: []flush.Column{{Name: "score", Type: flush.Float64}, {Name: "who", Field: "member", Type: flush.Int64}}},
		{Keys: "events:{id}", Table: "event", Create: true, Source: flush.Streams, Key: id,
			Columns: []flush.Column{{Name: "entry", Field: "id", Type: flush.Text}, {Name: "what", Type: flush.Text}, {Name: "n", Type: flush.Int64}}},
	}
}

// PlayerKeysOfEachType returns a mapping for each type of Redis. All their keys begin with "player:".
func PlayerKeysOfEachType() []flush.Mapping {
	id := []flush.Column{{Name: "id", Type: flush.Int64}}
	mapping := func(name string, source flush.Source, columns ...flush.Column) flush.Mapping {
		return flush.Mapping{Keys: "player:{id}:" + name, Source: source, Table: "player_" + name, Create: true, Key: id, Columns: columns}
	}

	member := flush.Column{Name: "member", Type: flush.Text}
	return []flush.Mapping{
		mapping("hash", flush.Hashes, flush.Column{Name: "name", Type: flush.Text}),
		mapping("string", flush.Strings, flush.Column{Name: "text", Type: flush.Text}),
		mapping("set", flush.Sets, member),
		mapping("zset", flush.SortedSets, member),
		mapping("list", flush.Lists, flush.Column{Name: "position", Type: flush.Int64}, flush.Column{Name: "value", Type: flush.Text}),
		mapping("stream", flush.Streams, flush.Column{Name: "entry", Field: "id", Type: flush.Text}),
	}
}
