export const migrations = [
  `CREATE TABLE workers (name TEXT PRIMARY KEY, missed INT NOT NULL) STRICT;
   CREATE TABLE tasks (id INTEGER PRIMARY KEY AUTOINCREMENT, input TEXT NOT NULL, worker TEXT) STRICT;
   CREATE INDEX tasks_by_worker ON tasks (worker);
   CREATE TABLE events (id INTEGER PRIMARY KEY AUTOINCREMENT, atMillis REAL NOT NULL, text TEXT NOT NULL) STRICT`
]
