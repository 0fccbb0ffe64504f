# Consume a Redis list as a queue, inserting each entry into a log table exactly once.
#
# Create the table, optionally with an auto-increment ID:
#   sql> CREATE TABLE request_log (user_id bigint, path text NOT NULL, logged_at timestamp NOT NULL)
# The application writes:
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
    each: {value: json, oldest: left}   # with LPUSH, use "oldest: right"
    take: true
    table: request_log
    write: insert                       # without a "key" setting, every entry becomes a new row
    columns:
      user_id: {type: int64, field: user.id}
      path: {type: text, required: true}
      logged_at: {type: timestamp, field: time, zone: Europe/Berlin}
