# Add view counts to a column of the application's own table, each increment exactly once.
#
# The table:
#   sql> CREATE TABLE articles (id bigint PRIMARY KEY, title text NOT NULL, views bigint NOT NULL)
#   sql> INSERT INTO articles VALUES (7, 'Hello', 1000)
# The application:
#   redis> INCR views:7
#   redis> INCRBY views:7 2
# After the flush:
#   sql> SELECT id, views FROM articles => 7 1003
#   redis> EXISTS views:7 => 0
job: views
database: sqlite:app.db
interval: 5s          # a busy row costs one update in this time
mappings:
  - keys: "views:{id}"
    source: string
    take: true        # remove from Redis what is written
    table: articles
    write: update     # never make or delete a row
    no_row: drop      # a view of a deleted article is forgotten
    key: {id: int64}
    columns:
      views: {type: int64, merge: add}
