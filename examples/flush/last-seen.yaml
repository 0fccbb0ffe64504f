# Write when each user was last seen. A time never replaces a later one.
#
# The table:
#   sql> CREATE TABLE users (id bigint PRIMARY KEY, name text NOT NULL, last_seen timestamp NULL)
#   sql> INSERT INTO users VALUES (42, 'Ann', NULL)
# The application, with seconds since 1970:
#   redis> HSET last_seen 42 1798192800
# After the flush:
#   sql> SELECT name, last_seen FROM users => Ann 2026-12-25T10:00:00Z
# A slow request writes an earlier time, and the row stays:
#   redis> HSET last_seen 42 1798192000
#   sql> SELECT name, last_seen FROM users => Ann 2026-12-25T10:00:00Z
#   redis> EXISTS last_seen => 0
job: last-seen
database: sqlite:app.db
interval: 10s         # a busy user costs one update in this time
mappings:
  - keys: last_seen
    each: {name: "{id}"}
    take: true        # leave it out if the application also reads the hash
    table: users
    write: update
    no_row: drop
    key: {id: int64}
    columns:
      last_seen: {type: timestamp(s), field: value, merge: max}
