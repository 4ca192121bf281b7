/**
 * Runs the script of docs/guides/sql/move-from-memory.md as a process, against a real node in the test's
 * process. The script copies the data of an in-memory state machine into a SQL machine.
 *
 * `Stock` is the in-memory state machine, `FrozenStock` is its next version, which is read-only, and
 * `SqlStock` is the SQL machine.
 */
import * as NodePath from "node:path"
import { specificOf } from "@effect-raft/core/RaftError"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { FrozenStock } from "../../docs/snippets/move/FrozenStock.ts"
import { SqlStock } from "../../docs/snippets/move/SqlStock.ts"
import { Stock } from "../../docs/snippets/move/Stock.ts"
import * as Command from "../support/Command.ts"
import * as Shell from "../support/Shell.ts"

Command.scenario("the script copies the state of the read-only machine into the SQL machine", () =>
  Effect.gen(function* () {
    const files = ["Stock.ts", "FrozenStock.ts", "SqlStock.ts", "copy.ts", "run-copy.ts"]
    const { directory, localize, paste } = yield* Shell.open(
      files.map((file) => `docs/snippets/move/${file}`)
    )
    // `localize` replaces a port with a free one, as was done in the copy of the script.
    const options = {
      nodeId: "n1",
      members: { n1: localize("127.0.0.1:7001") },
      clients: localize("127.0.0.1:7201"),
      directory: NodePath.join(directory, "n1")
    }

    // The old release runs, and stores one item.
    yield* Stock.use((stock) => stock.Set({ item: "nail", count: 7 })).pipe(
      Effect.provide(NodeRaft.layer(Stock, options))
    )

    // The node restarts with the release that has both `FrozenStock` and `SqlStock`.
    yield* Effect.gen(function* () {
      // A machine that was added to a cluster refuses calls until the cluster has activated it. An empty
      // import waits for that, and changes nothing.
      yield* SqlStock.use((stock) => stock.Import({ rows: [] })).pipe(
        Effect.retry({
          schedule: Schedule.spaced("50 millis"),
          while: (error) => error._tag === "RaftError" && specificOf(error.reason)._tag === "MachineNotActive"
        })
      )

      const script = (yield* paste("node run-copy.ts")).started[0]!
      yield* script.waitForOutput(/Copied 1 items/)
      expect(yield* script.ended).toBe(0)
      const node = yield* SqlStock.Node
      expect(yield* node.read((sql) => sql.all`SELECT * FROM stock`)).toEqual([{ item: "nail", count: 7 }])
    }).pipe(Effect.provide(NodeRaft.layer([FrozenStock, SqlStock], options)))
  })
)
