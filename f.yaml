job: f
database: sqlite:/tmp/count/a.db
mappings:
  - {keys: 'l:{id}', follow: true, source: zset,  key: {id: int64}, columns: {likes: int64}, table: p}
