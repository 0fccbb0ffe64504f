// Package route holds the compiled form of a job's mappings. Package flush compiles each mapping once, and the rest of
// the engine bases its decisions on the result. The package does no I/O.
//
// It uses these terms:
//
//   - A route is one compiled mapping.
//   - A family is a group of routes that share the same Redis keys, for example to write different fields of a hash to
//     different tables. Its first route is the reader, which finds and reads the keys for all of them.
//   - A pattern such as user:{id}:likes consists of literals ("user:" and ":likes") and parts (the placeholder {id}). A
//     fixed key is a pattern without parts.
//   - In a direct match, each part ends at the first occurrence of the next literal. In a stretched match, a {name*}
//     part extends to a later occurrence. Direct matches take precedence.
//   - A mapping has exact keys if its Redis keys correspond one to one to the leading columns of the primary key.
//   - An entry is one unit of data to flush, such as a counter value, a hash field or a list element. A mapping with
//     Take consumes its entries, and any other mapping copies them.
//   - A Changed set is a Redis set in which the application lists the keys that it has changed.
package route
