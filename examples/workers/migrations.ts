/**
 * The pool's tables. `workers.missed` counts the ticks since the worker's last heartbeat. `tasks.worker` is
 * NULL while the task waits in the queue.
 */
export const migrations = [
  `CREATE TABLE workers (name TEXT PRIMARY KEY, missed INT NOT NULL) STRICT;
   CREATE TABLE tasks (id INTEGER PRIMARY KEY AUTOINCREMENT, input TEXT NOT NULL, worker TEXT) STRICT;
   CREATE INDEX tasks_by_worker ON tasks (worker);
   CREATE TABLE events (id INTEGER PRIMARY KEY AUTOINCREMENT, atMillis REAL NOT NULL, text TEXT NOT NULL) STRICT`
]
