/**
 * The SQL scripts that the cluster runs once each, in order. Once it has data, only append to this list.
 *
 * A seat has a row in `seats` only while it is taken. `orders` uses AUTOINCREMENT, because SQLite would
 * otherwise reuse the ids of deleted rows, which jobs and backups may still refer to.
 */
export const migrations = [
  `CREATE TABLE sessions (guest TEXT PRIMARY KEY) STRICT;
   CREATE TABLE seats (seat TEXT PRIMARY KEY, guest TEXT NOT NULL, status TEXT NOT NULL) STRICT;
   CREATE TABLE orders (
     id INTEGER PRIMARY KEY AUTOINCREMENT, seat TEXT NOT NULL, guest TEXT NOT NULL, status TEXT NOT NULL,
     payment_key TEXT NOT NULL
   ) STRICT;
   CREATE INDEX orders_guest ON orders (guest)`
]
