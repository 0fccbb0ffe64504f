job: doubtful
mappings:
  - keys: "seen:{day}"
    each: {name: "user_{id}"}
    table: users
    write: update
    no_row: drop
    key: {id: int64}
    columns: {seen: {type: timestamp, timezone: Asia/Shanghai}}
  - keys: "user:{id}"
    take: true
    quoted: true
    table: users
    key: {user_id: int64}
    columns: {seen: {type: timestamp, merge: max}, visits: {type: int64, merge: add, required: true}}
  - {keys: "visits:{day}:{id}", source: string, take: true, table: users, key: {id: int64}, columns: {visits: {type: int64, merge: add}}}
  - {keys: rank, source: zset, each: {}, take: true, table: ranked, write: insert, key: {id: {type: int64, field: member}}}
  - keys: events
    source: list
    each: {value: json, oldest: right}
    take: true
    name: events
    values: {user: {type: int64, field: user.id}}
    sql: |
      INSERT INTO visit (user_id, note)
      VALUES (:user::bigint, '$HOME ${HOME} $$ a: b #c')
  - {keys: posts, each: {value: json}, missing: keep, table: posts, key: {id: int64}, columns: {likes: int64}}
