/** Once a cluster has data, only append to this list. */
export const migrations = [
  `CREATE TABLE sessions (guest TEXT PRIMARY KEY) STRICT;
   CREATE TABLE seats (seat TEXT PRIMARY KEY, guest TEXT NOT NULL, status TEXT NOT NULL) STRICT;
   CREATE TABLE orders (id INTEGER PRIMARY KEY, seat TEXT NOT NULL, guest TEXT NOT NULL, status TEXT NOT NULL) STRICT;
   CREATE INDEX orders_guest ON orders (guest)`
]
