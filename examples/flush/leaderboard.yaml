# Copy the scores of one sorted set, which stays in Redis. A member that is removed keeps its row.
#
# The table:
#   sql> CREATE TABLE scores (player varchar(100) PRIMARY KEY, points bigint NOT NULL)
# The application:
#   redis> ZADD leaderboard 120 ann 80 bob
#   redis> ZINCRBY leaderboard 50 bob
# After the flush:
#   sql> SELECT player, points FROM scores ORDER BY points DESC => bob 130; ann 120
#   redis> ZCARD leaderboard => 2
job: leaderboard
database: sqlite:app.db
mappings:
  - keys: leaderboard   # a fixed name is polled, so the application marks nothing
    source: zset
    each: true          # a row for each member, read in pages
    table: scores
    key:
      player: {type: text, field: member}
    columns:
      points: {type: int64, field: score}
