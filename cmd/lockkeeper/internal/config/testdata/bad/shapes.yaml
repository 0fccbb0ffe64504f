job: shapes
mappings:
  - keys: views
    each: {name: "post_{id", oldest: top, value: JSON}
    table: post
    write: replace
    no_row: keep
    absent: zero
    missing: delete
    key: {id: int64}
    columns:
      views: {type: int64, merge: add}
      title: {type: text, merge: max, absent: skip}
      seen: {type: timestamp, zone: Shanghai}
      since: {type: timestamp(s), timezone: UTC}
      until: {type: timestamp, zone: UTC, timezone: UTC}
  - keys: events
    source: list
    values: {line: text, other: {type: text, field: lines}}
    sql:
      - INSERT INTO log VALUES (:line)
      - INSERT INTO log VALUES (:lien)
  - keys: log
    each: json
    listen: true
    sql: [{a: b}]
  - {keys: "a:{id}", table: a, key: {id: int64}}
  - {keys: "b:{id}", table: b, columns: {n: int64}}
  - {keys: c, source: list, each: true, table: c, write: insert, columns: {line: text}}
  - {keys: "d:{id}", each: {name: "{id}"}, table: d, key: {id: int64}, repeatable: true}
  - {keys: e, source: stream, take: true, each: true, table: e, key: {id: text}}
  - {keys: f, source: zset, name: f, repeatable: true, values: {word: text, score: int64}, sql: "DELETE FROM f WHERE word = :word"}
  - {keys: g, each: true, table: g, write: update, create: true, key: {name: text}}
  - {keys: h, source: list, take: true, table: h, columns: {n: {type: int64, merge: max}}}
  - {keys: i, source: list, take: true, name: i, write: insert, columns: {n: int64}, sql: "DELETE FROM i"}
