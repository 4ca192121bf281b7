/** A table of files, and a release whose migration fails on them. */
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Schema from "effect/Schema"

const define = (...later: ReadonlyArray<string>) =>
  SqlMachine.Service<"Files">()("test/Files", {
    migrations: [
      `CREATE TABLE files (text TEXT); CREATE INDEX by_length ON files (length(text));
    CREATE TABLE beats (count INT); INSERT INTO beats VALUES (0)`,
      ...later
    ],
    commands: {
      Add: {
        apply: (sql) => {
          sql.run`INSERT INTO files VALUES (printf('file%.99996c', '.'))`
        }
      },
      Keep: {
        payload: { count: Schema.Int },
        apply: (sql, { count }) => {
          sql.run`DELETE FROM files WHERE rowid > ${count}`
        }
      },
      Beat: {
        apply: (sql) => {
          sql.run`UPDATE beats SET count = count + 1`
        }
      }
    },
    queries: {
      Lengths: {
        success: Schema.Array(Schema.Int),
        read: (sql) =>
          sql.all<{ n: number }>`SELECT length(text) AS n FROM files WHERE length(text) > 0`.map(({ n }) => n)
      }
    }
  })

export const Files = define()
export const UniqueFiles = define("CREATE UNIQUE INDEX by_text ON files (text)")
