# Empty a list into a log table, each entry exactly once.
#
# The table, which may also have an automatic id:
#   sql> CREATE TABLE request_log (user_id bigint, path text NOT NULL, logged_at timestamp NOT NULL)
# The application:
#   redis> RPUSH requests {"user":{"id":42},"path":"/cart","time":"2026-12-25T11:00:00"}
#   redis> RPUSH requests {"path":"/login","time":"2026-12-25T11:00:05"}
# After the flush:
#   sql> SELECT * FROM request_log ORDER BY logged_at => 42 /cart 2026-12-25T10:00:00Z; NULL /login 2026-12-25T10:00:05Z
#   redis> LLEN requests => 0
job: requests
database: sqlite:app.db
mappings:
  - keys: requests
    source: list
    each: {value: json, oldest: left}   # oldest: right if the application calls LPUSH
    take: true
    table: request_log
    write: insert                       # without a key, each entry is a new row
    columns:
      user_id: {type: int64, field: user.id}
      path: {type: text, required: true}
      logged_at: {type: timestamp, field: time, zone: Europe/Berlin}
