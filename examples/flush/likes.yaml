# Record who likes each post, and update the post's like count. Each mapping reads one hash for all posts.
#
# Create the tables:
#   sql> CREATE TABLE likes (user_id bigint, post_id bigint, status int NOT NULL, PRIMARY KEY (user_id, post_id))
#   sql> CREATE TABLE posts (id bigint PRIMARY KEY, title text NOT NULL, like_count bigint NOT NULL)
#   sql> INSERT INTO posts VALUES (7, 'Hello', 10)
# When user 42 likes post 7, the application writes:
#   redis> HSET liked 42::7 1
#   redis> HINCRBY like_counts 7 1
# After the flush:
#   sql> SELECT user_id, status, like_count FROM likes JOIN posts ON id = post_id => 42 1 11
# When the user unlikes the post:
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
    each: {name: "{user_id}::{post_id}"}   # one row per field; no "take", because the application reads this hash
    missing: keep                          # removing a like sets its status to 0
    table: likes
    key: {user_id: int64, post_id: int64}
    columns:
      status: {type: int64, field: value, merge: replace}
  - keys: like_counts
    each: {name: "{id}"}
    take: true
    table: posts
    write: update
    no_row: drop                           # discard counts for deleted posts
    key: {id: int64}
    columns:
      like_count: {type: int64, field: value, merge: add}
