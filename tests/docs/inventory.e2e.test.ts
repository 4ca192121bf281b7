/**
 * Runs examples/inventory, the example of the guides "Write a SQL machine" and "Read and correct rows", as
 * three real processes. Each node buys tea every two seconds, with its own id as the customer.
 *
 * `guide.next()` returns a page's next shell block, and `paste` runs it in bash, as a reader would (see
 * Shell.ts).
 */
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Shell from "../support/Shell.ts"

Command.scenario(
  "one command starts the inventory, and the CLI, the dashboard and the guide to correcting rows work on it",
  () =>
    Effect.gen(function* () {
      const { directory, paste, url } = yield* Shell.open([
        "examples/inventory/Inventory.ts",
        "examples/inventory/main.ts"
      ])

      // Start the cluster, and wait until each node has placed an order.
      const main = (yield* paste("node main.ts")).started[0]!
      for (const n of [1, 2, 3]) yield* main.waitForOutput(new RegExp(`n${n} has bought tea`))

      // The CLI and the dashboard show the cluster.
      const outputOf = (...args: ReadonlyArray<string>) =>
        Effect.map(InProcess.run([...args, "--endpoint", url(1)]), ({ outputLines }) =>
          outputLines.join("\n")
        )
      expect(yield* outputOf("status")).toMatch(/leader/i)
      expect(yield* outputOf("member", "list")).toMatch(/n1[^]*n2[^]*n3/)
      expect((yield* Http.request("GET", `${url(2)}/`)).text).toContain("<title>")

      const guide = yield* Shell.page("docs/guides/sql/correcting-rows.md")

      // "Read rows": the schema and a table of orders, and then a query as JSON.
      const schemaAndOrders = (yield* paste(guide.next())).output
      expect(schemaAndOrders).toContain("CREATE TABLE stock")
      expect(schemaAndOrders).toMatch(/customer +orders\nn1 +\d/)
      expect((yield* paste(guide.next())).output).toContain('[{"item":"tea"}]')

      // "Correct rows": one DELETE, and then two from a file.
      expect((yield* paste(guide.next())).output).toBe("1 row changed\n")
      expect((yield* paste(guide.next())).output).toContain("2 rows changed")

      // Those statements have deleted the first three orders, which may have been all. Wait until each node
      // has one again, so that there is something to export.
      const listCustomers = outputOf("sql", "SELECT DISTINCT customer FROM orders ORDER BY customer")
      yield* Command.until(Effect.map(listCustomers, (table) => /n1\s+n2\s+n3/.test(table)))

      // "Export the database" writes shop.db, which has orders of all three nodes.
      yield* paste(guide.next())
      const db = new DatabaseSync(NodePath.join(directory, "shop.db"))
      expect(db.prepare("SELECT DISTINCT customer FROM orders").all()).toHaveLength(3)
      db.close()
    })
)
