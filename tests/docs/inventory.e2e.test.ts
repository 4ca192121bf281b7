/** The example of the guides "Write a SQL machine" and "Read and correct rows". */
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Shell from "../support/Shell.ts"

Command.scenario(
  "one command starts the inventory, and status, member, backup and the dashboard work on it",
  () =>
    Effect.gen(function* () {
      const { directory, paste, url } = yield* Shell.open([
        "examples/inventory/Inventory.ts",
        "examples/inventory/main.ts"
      ])
      const main = (yield* paste("node main.ts")).started[0]!
      for (const n of [1, 2, 3]) yield* main.waitForOutput(new RegExp(`n${n} has bought tea`))
      const outputOf = (...args: ReadonlyArray<string>) =>
        Effect.map(InProcess.run([...args, "--endpoint", url(1)]), ({ outputLines }) =>
          outputLines.join("\n")
        )

      expect(yield* outputOf("status")).toMatch(/leader/i)
      expect(yield* outputOf("member", "list")).toMatch(/n1[^]*n2[^]*n3/)
      expect((yield* Http.request("GET", `${url(2)}/`)).text).toContain("<title>")

      const guide = yield* Shell.page("docs/guides/sql/correcting-rows.md")
      const read = (yield* paste(guide.next())).output
      expect(read).toContain("CREATE TABLE stock")
      expect(read).toMatch(/customer +orders\nn1 +\d/)
      expect((yield* paste(guide.next())).output).toContain('[{"item":"tea"}]')
      expect((yield* paste(guide.next())).output).toBe("1 row changed\n")
      expect((yield* paste(guide.next())).output).toContain("2 rows changed")
      yield* paste(guide.next())
      const db = new DatabaseSync(NodePath.join(directory, "shop.db"))
      expect(db.prepare("SELECT DISTINCT customer FROM orders").all()).toHaveLength(3)
      db.close()
    })
)
