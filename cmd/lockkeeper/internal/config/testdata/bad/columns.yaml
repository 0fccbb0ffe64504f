job: players
max_parked: 5
mappings:
  - keys: "player:{id}:{day}"
    source: hash
    table: lockkeeper_fence
    limit: 0
    scan: {every: 1ms, deletes: 200%}
    key:
      id: float64
      day: {type: text, default: x}
    columns:
      a: decimal(39,2)
      b: {type: decimal(9,2), scale: up, invalid: replace}
      c: {type: text, scale: round, invalid: skip}
      d: {type: int64, default: many, required: true}
      e: {type: text, empty: drop, nulls: "null"}
      f: {type: text, empty: , nulls: []}
      g: {type: timestamp(m), default: null, nulls: [null, [x], a, a]}
      h: {type: text, empty: null, nulls: ["", 0, -1.50, true], default: ""}
      i: {type: bool, default: 2, required: 1}
      j: {type: int64, default: 0x10}
      k: {type: text, empty: ~}
      l: {type: "decimal(9,2)", scale: up, invalid: replace, default: 1.255}
  - keys: "s:{id}"
    source: set
    table: s
    scan: {deletes: 5%}
    key: {id: {type: uuid, required: true}}
    columns:
      what: {type: text, field: member}
      score: float64
  - keys: "l:{id}"
    source: list
    table: l
    scan: 1m
    missing: often
    key: {id: int64}
    columns:
      position: text
      value: {type: text, field: item}
  - keys: "z:{id}"
    source: zset
    table: z
    scan: {every: 500ms}
    key: {id: int64}
    columns: {score: float64}
  - keys: "x:{id}"
    source: stream
    table: x
    limit: 1000001
    scan: {every: 1m, deletes: 5}
    key: {stream: {type: int64, field: id}}
    columns: {id: {type: text, default: x}, at: {type: timestamp, field: ts}}
  - keys: "d:{id}"
    table: d
    scan: {every: 1m, deletes: x%, of: all}
    key: {id: int64}
    columns: {id: text, Id: int64}
    source: hsh
