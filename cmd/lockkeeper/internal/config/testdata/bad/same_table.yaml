job: players
mappings:
  - keys: "player:{id}"
    table: player
    key: {id: int64}
    columns: {name: text}
  - keys: "gamer:{id}"
    table: Player
    missing: delete
    key: {id: int64}
    columns: {name: text}
