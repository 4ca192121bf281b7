/** The example of the guide "State in SQLite". */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "./Command.ts"
import * as Examples from "./Examples.ts"
import * as Http from "./Http.ts"
import * as InProcess from "./InProcess.ts"

Command.scenario(
  "one command starts the inventory, and status, member, backup and the dashboard work on it",
  () =>
    Effect.gen(function* () {
      const { directory, start, url } = yield* Examples.install([
        "inventory/Inventory.ts",
        "inventory/main.ts"
      ])
      const main = yield* start("main.ts")
      // The kill at the end of the scope would leave its three processes running.
      yield* Effect.addFinalizer(() =>
        Effect.andThen(
          Effect.sync(() => main.kill("SIGTERM")),
          main.ended
        )
      )
      for (const n of [1, 2, 3]) yield* main.waitForOutput(new RegExp(`n${n} has bought tea`))
      const outputOf = (...args: ReadonlyArray<string>) =>
        Effect.map(InProcess.run([...args, "--endpoint", url(1)]), ({ outputLines }) =>
          outputLines.join("\n")
        )

      expect(yield* outputOf("status")).toMatch(/leader/i)
      expect(yield* outputOf("member", "list")).toMatch(/n1[^]*n2[^]*n3/)
      expect((yield* Http.request("GET", `${url(2)}/`)).text).toContain("<title>")
      const backup = NodePath.join(directory, "inventory.backup")
      yield* outputOf("backup", backup)
      expect(NodeFs.readFileSync(backup, "latin1")).toContain("CREATE TABLE orders")
    })
)
