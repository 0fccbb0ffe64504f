# Keep who likes which post, and add up the likes of each post. Two hashes hold all ids.
#
# The tables:
#   sql> CREATE TABLE likes (user_id bigint, post_id bigint, status int NOT NULL, PRIMARY KEY (user_id, post_id))
#   sql> CREATE TABLE posts (id bigint PRIMARY KEY, title text NOT NULL, like_count bigint NOT NULL)
#   sql> INSERT INTO posts VALUES (7, 'Hello', 10)
# The application, when user 42 likes post 7:
#   redis> HSET liked 42::7 1
#   redis> HINCRBY like_counts 7 1
# After the flush:
#   sql> SELECT user_id, status, like_count FROM likes JOIN posts ON id = post_id => 42 1 11
# The application, when the user takes it back:
#   redis> HSET liked 42::7 0
#   redis> HINCRBY like_counts 7 -1
# After the flush:
#   sql> SELECT user_id, status, like_count FROM likes JOIN posts ON id = post_id => 42 0 10
#   redis> HGET liked 42::7 => 0
#   redis> EXISTS like_counts => 0
job: likes
database: sqlite:app.db
mappings:
  - keys: liked
    each: {name: "{user_id}::{post_id}"}   # a row for each field; no take, because the application reads them
    table: likes
    key: {user_id: int64, post_id: int64}
    columns:
      status: {type: int64, field: value, merge: replace}
  - keys: like_counts
    each: {name: "{id}"}
    take: true
    table: posts
    write: update
    no_row: drop                           # the post was deleted meanwhile
    key: {id: int64}
    columns:
      like_count: {type: int64, field: value, merge: add}
