/**
 * Runs the shell blocks of the guide "Finding slow queries" (see Shell.ts). They call the real CLI, and the
 * node that it asks runs in the test's process.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { scenario } from "../support/Command.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Shell from "../support/Shell.ts"

/**
 * The guide's example: `author` has no index, so `ByAuthor` scans the table. With 300,000 rows, the scan
 * takes too long for the event loop, and moves to the SQL child process, as in the output that the guide
 * shows.
 */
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
  "the CLI shows a slow statement and its plan, counts its table, and reports a statement that exceeds queryTimeout",
  () =>
    Effect.gen(function* () {
      const { address, directory, paste, url } = yield* Shell.open()
      const guide = yield* Shell.page("docs/guides/sql/finding-slow-queries.md")

      // Run the slow query once, on a node at the CLI's default endpoint. `address(101)` is that of `url(1)`.
      const node = yield* Layer.build(
        NodeRaft.layerDev(Blog, { directory: `${directory}/dev`, http: address(101) })
      )
      yield* Effect.provideContext(
        Blog.use((blog) => blog.ByAuthor()),
        node
      )

      // The first block lists the most expensive statements, with their figures, text and plan.
      expect((yield* paste(guide.next())).output).toMatch(
        /^1\. ByAuthor: .* calls 1, rows \d+\+, in child process 1\n.*author = \?\n +SCAN articles$/m
      )
      // The second block asks for the plan, and counts the rows.
      expect((yield* paste(guide.next())).output).toMatch(/SCAN articles[^]*300000/)

      // The guide says that the CLI waits until the node ends a statement at `queryTimeout`. So it must
      // report that, although its own `--timeout` is shorter. This statement would visit 300,000² pairs of
      // rows.
      const runaway = "SELECT sum(a.author + b.author) FROM articles a, articles b"
      const { code, errorLines } = yield* InProcess.run(["sql", runaway, "--timeout", "4000", "-e", url(1)])
      expect(errorLines.join()).toContain("The query exceeded queryTimeout")
      // The exit code 2 means that a retry would not help.
      expect(code).toBe(2)
    })
)
