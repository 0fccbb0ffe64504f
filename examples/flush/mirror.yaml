# Mirror each hash to a row. Use "flush verify" to compare them, and "flush load" to repopulate an empty Redis.
#
# "flush migrate" creates the player table (id, name, score, lockkeeper_version).
# The application writes:
#   redis> HSET player:7 name Ann points 30
#   redis> HINCRBY player:7 points 5
# After the flush:
#   sql> SELECT id, name, score FROM player => 7 Ann 35
#   redis> HGET player:7 points => 35
job: players
database: sqlite:app.db
mappings:
  - keys: "player:{id}"
    table: player
    create: true
    scan:             # detect changes without modifying the application
      every: 10s
      deletes: 5%     # delete the rows of missing keys, unless a scan finds over 5% missing
    key: {id: int64}
    columns:
      name: text
      score: {type: int64, field: points}
