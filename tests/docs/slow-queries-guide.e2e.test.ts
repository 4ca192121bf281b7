/** The shell blocks of the guide to finding slow queries. */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { scenario } from "../support/Command.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Shell from "../support/Shell.ts"

class Blog extends SqlMachine.Service<Blog>()("app/Blog", {
  migrations: [
    `CREATE TABLE articles (id INTEGER PRIMARY KEY, author INT);
     WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 300000) INSERT INTO articles SELECT i, i FROM n`
  ],
  queryTimeout: "6 seconds",
  queries: {
    ByAuthor: {
      success: Schema.Int,
      read: (sql) => sql.get<{ n: number }>`SELECT count(*) AS n FROM articles WHERE author = ${7}`!.n
    }
  }
}) {}

scenario(
  "a reader finds the most expensive statement and its plan, counts a large table, and sees a queryTimeout",
  () =>
    Effect.gen(function* () {
      const { address, directory, paste, url } = yield* Shell.open()
      const guide = yield* Shell.page("docs/guides/sql/finding-slow-queries.md")
      const node = yield* Layer.build(
        NodeRaft.layerDev(Blog, { directory: `${directory}/dev`, http: address(101) })
      )
      yield* Effect.provideContext(
        Blog.use((blog) => blog.ByAuthor()),
        node
      )

      expect((yield* paste(guide.next())).output).toMatch(
        /^1\. ByAuthor: .* calls 1, rows \d+\+, in child process 1\n.*author = \?\n +SCAN articles$/m
      )
      expect((yield* paste(guide.next())).output).toMatch(/SCAN articles[^]*300000/)

      const runaway = "SELECT sum(a.author + b.author) FROM articles a, articles b"
      const { code, errorLines } = yield* InProcess.run(["sql", runaway, "--timeout", "4000", "-e", url(1)])
      expect([code, errorLines.join()]).toEqual([
        2,
        expect.stringContaining("The query exceeded queryTimeout")
      ])
    })
)
