job: players
database: postgres://user:secret@db.example.com/game/players
mappings:
  - {keys: "k:{k}", table: t, key: {k: text}, columns: {v: text}}
