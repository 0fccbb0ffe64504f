// Package rows converts data from Redis to table rows, or explains with a [BadValue] why the data must be parked. It
// also compares those rows with stored ones, and converts stored rows back for a load. It does no I/O.
//
// Every mapping has one [Mapper]. With the key pattern "player:{id}", it might convert:
//
//	player:7 = {name: "Ann", score: "12"}  ->  []any{int64(7), "Ann", int64(12)}
//
// A row has one value per column, with the primary key columns first. The package also uses these terms:
//
//   - An [Item] is the unit of conversion, which the manual calls an entry: a whole string or hash, or one field,
//     member or element. Its payload is its value, or the member itself in a set or sorted set.
//   - A part is a placeholder in a [Pattern], such as {id}, or the text that it matches.
//   - A column's origin is the piece of the item that it reads, such as a key part or a hash field. To resolve a column
//     is to determine its origin.
//   - The PK prefix consists of the primary key columns that come from the Redis key's name. A mapping has an exact
//     key if Redis keys and PK prefixes correspond one to one (Layout.ExactKey).
//   - A carrier is a field whose JSON contains a column's value, such as "data" for a column that reads "data.sku".
//   - Wrapping is what a JSON serializer adds to a value, such as quotes or a Java class name. See [Quoting].
//   - A near miss is a missing field that seems to exist with a different spelling or nesting.
//   - An element column completes the primary key if an exact key has several rows. It holds a member, a list index
//     or a stream entry ID.
//   - A mapping expands an array if it writes one row per element of a JSON array or map (Layout.Path).
//   - A take mapping consumes its items: it removes them from Redis instead of copying them.
//
// Start reading at [Mapper.Row] for a flush, and at [Mapper.Encode] for a load.
package rows
