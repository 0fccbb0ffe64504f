# Copy a sorted set's scores to a table, leaving them in Redis. Removing a member doesn't delete its row.
#
# Create the table:
#   sql> CREATE TABLE scores (player varchar(100) PRIMARY KEY, points bigint NOT NULL)
# The application writes:
#   redis> ZADD leaderboard 120 ann 80 bob
#   redis> ZINCRBY leaderboard 50 bob
# After the flush:
#   sql> SELECT player, points FROM scores ORDER BY points DESC => bob 130; ann 120
#   redis> ZCARD leaderboard => 2
job: leaderboard
database: sqlite:app.db
mappings:
  - keys: leaderboard   # a fixed key name is polled, so there is no need to mark it as dirty
    source: zset
    each: true          # one row per member; the set is read in pages
    missing: keep       # a removed player keeps the row
    table: scores
    key:
      player: {type: text, field: member}
    columns:
      points: {type: int64, field: score}
