# Everything that can be said.
job: players
database: sqlite:players.db
interval: 250ms
batch: 1000
ttl: 1m30s
max_parked: 2.5%
mappings:
  - keys: "player:{id}"
    source: hash
    table: player
    create: true
    missing: delete
    scan: {every: 1m, deletes: 5%}
    key:
      id: int64
    columns:
      zeta: text
      alpha: {type: int64, field: points, required: true}
      mid:
        type: json
        required: false
        nulls: ["", "null", 0]
      price: {type: "decimal(12,2)", scale: round, default: 1.50, empty: null}
      cost:
        type: decimal(38,0)
        scale: error
        empty: value
      note: {type: text, invalid: replace, empty: park, default: ""}
      tag: {type: text, invalid: park, default: 007}
      seen: timestamp(ms)
      when: {type: timestamp, field: "at"}
  - keys: 'visit:{day}:{user*}'
    absent: null
    table: visit
    key: {user_id: {type: text, field: user}, day: date}
    columns: {n: uint64, ratio: float64, ok: bool, raw: bytes}
  - {keys: "tags:{id}", source: set, table: tag, limit: 500, key: {id: uuid}, columns: {member: text}}
  - {keys: "log:{id}", source: stream, table: log, key: {id: text}, columns: {entry: {type: text, field: id}}}
  - {keys: "doc:{id}", source: json, table: doc, key: {id: text}, columns: {city: {type: text, field: address.city}}}
