# Keep a row for each hash. "flush verify" compares both sides, and "flush load" fills an empty Redis again.
#
# "flush migrate" makes the table player (id, name, score, lockkeeper_version).
# The application:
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
    scan:             # for an application that does not mark its changes
      every: 10s
      deletes: 5%     # if more keys are gone at once, their rows stay
    key: {id: int64}
    columns:
      name: text
      score: {type: int64, field: points}
