job: visits
mappings:
  - keys: a
    name: anchor
    source: list
    each: {value: json}
    take: true
    values: &visit {path: text}
    sql: INSERT INTO a (path) VALUES (:path)
  - keys: b
    name: alias
    source: list
    each: {value: json}
    take: true
    values: *visit
    sql: ["INSERT INTO b (path) VALUES (:path)", "TRUNCATE b"]
  - keys: c
    name: merged-values
    source: list
    each: {value: json}
    take: true
    values: {<<: *visit, agent: text}
    sql: INSERT INTO c (path, agent) VALUES (:path, :agent)
  - keys: d
    name: merged-settings
    source: list
    each: {value: json}
    take: true
    <<: {values: *visit}
    sql: INSERT INTO d (path) VALUES (:path)
  - keys: e
    name: undeclared
    source: list
    each: {value: json}
    take: true
    values: {path: &type text}
    sql: INSERT INTO e (path) VALUES (:page)
  - keys: &keys "f:{id}"
    name: anchored-keys
    source: list
    each: &each {value: json}
    take: true
    values: {id: int64, path: text}
    sql: INSERT INTO f (id, path) VALUES (:id, :path)
