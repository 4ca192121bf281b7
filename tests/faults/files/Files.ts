/**
 * The SQL machine of `sqlite-outages.faults.test.ts`, in two releases. Its table `files` has large rows, with
 * which a test fills the disk quota. Its table `beats` has one counter, which a test keeps updating to see
 * that writes succeed.
 */
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Schema from "effect/Schema"

/** Defines the state machine. `laterMigrations` follow the first one, as they would in a later release. */
const define = (...laterMigrations: ReadonlyArray<string>) =>
  SqlMachine.Service<"Files">()("test/Files", {
    migrations: [
      `CREATE TABLE files (text TEXT); CREATE INDEX by_length ON files (length(text));
    CREATE TABLE beats (count INT); INSERT INTO beats VALUES (0)`,
      ...laterMigrations
    ],
    commands: {
      /** Adds a file of 100,000 bytes, always with the same text: "file", followed by 99,996 dots. */
      Add: {
        apply: (sql) => {
          sql.run`INSERT INTO files VALUES (printf('file%.99996c', '.'))`
        }
      },
      /** Deletes all files but the first `count`. */
      Keep: {
        payload: { count: Schema.Int },
        apply: (sql, { count }) => {
          sql.run`DELETE FROM files WHERE rowid > ${count}`
        }
      },
      /** A small write that does not make the database grow. */
      Beat: {
        apply: (sql) => {
          sql.run`UPDATE beats SET count = count + 1`
        }
      }
    },
    queries: {
      /**
       * The length of each file. The WHERE clause makes SQLite read the index `by_length`, which a test
       * damages.
       */
      Lengths: {
        success: Schema.Array(Schema.Int),
        read: (sql) =>
          sql.all<{ n: number }>`SELECT length(text) AS n FROM files WHERE length(text) > 0`.map(({ n }) => n)
      }
    }
  })

/** The first release. */
export const Files = define()

/**
 * A release whose new migration fails if there are two files or more, because all files have the same text.
 */
export const UniqueFiles = define("CREATE UNIQUE INDEX by_text ON files (text)")
