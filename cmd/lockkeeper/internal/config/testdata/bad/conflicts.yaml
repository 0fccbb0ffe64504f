job: conflicts
mappings:
  - {keys: counts, each: {name: "a{id}"}, name: a, table: a, key: {id: int64}, missing: keep}
  - {keys: counts, each: {name: "a{n}"}, table: b, key: {n: int64}, missing: keep}
  - {keys: counts, each: {name: "c{id}"}, name: a, table: c, key: {id: int64}, missing: keep}
