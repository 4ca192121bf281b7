/**
 * Tests the development loop: a real process runs `NodeRaft.layerDev` under `node --watch`, while the test
 * edits its state machine. If the stored data no longer fits the edited code, the node moves that data aside
 * and starts empty. We call that a _reset_.
 *
 * The program is a bank that makes one deposit at each start, and prints the total. So the total shows
 * whether the earlier deposits have survived an edit. A deposit is 10 until an edit changes it to 9.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as Examples from "../support/Examples.ts"
import * as Http from "../support/Http.ts"

/**
 * The bank, as each kind of state machine:
 *
 * - `source` is its code. The comments in it mark where edits insert text.
 * - `field` is the text that adds a field to the state.
 * - `laterEdits` follow the addition of that field, after which the total is 10 and there has been one reset.
 *   Each replaces `from` with `to`. `total` and `resets` are expected after the restart, and `resets` counts
 *   from the start of the test.
 */
const banks = {
  "in-memory state machine": {
    source: `
      import { StateMachine } from "@effect-raft/core"
      class Bank extends StateMachine.Service<Bank>()("Bank", {
        ...{ state: Schema.Struct({ total: Schema.Int }), initial: { total: 0 } } /* field */,
        commands: { Deposit: { apply: (state) => ({ state: { ...state, total: state.total + 10 } }) } },
        queries: { Total: { success: Schema.Int, read: ({ total }) => total } }
      }) {}`,
    field:
      ', state: Schema.Struct({ total: Schema.Int, owner: Schema.String }), initial: { total: 0, owner: "" }',
    // The node replays its log at each start, so an edit of a command that is in the log causes a reset.
    laterEdits: [
      { from: "Deposit", to: "PayIn", total: 10, resets: 2 },
      { from: "+ 10", to: "+ 9", total: 9, resets: 3 }
    ]
  },
  "SQL machine": {
    source: `
      import { SqlMachine } from "@effect-raft/sqlite"
      class Bank extends SqlMachine.Service<Bank>()("Bank", {
        migrations: ["CREATE TABLE deposits (amount INTEGER /* field */)" /* next */],
        commands: { Deposit: { apply: (sql) => void sql.run\`INSERT INTO deposits (amount) VALUES (0 + 10)\` } },
        queries: { Total: { success: Schema.Int, read: (sql) => sql.get\`SELECT sum(amount) AS total FROM deposits\`.total } }
      }) {}`,
    field: ", owner TEXT",
    // Only the edit of an applied migration causes a reset. The last edit adds a migration, so its total is
    // 29 + 100 + 9.
    laterEdits: [
      { from: "Deposit", to: "PayIn", total: 20, resets: 1 },
      { from: "+ 10", to: "+ 9", total: 29, resets: 1 },
      { from: "/* next */", to: ', "INSERT INTO deposits (amount) VALUES (100)"', total: 138, resets: 1 }
    ]
  }
}

/**
 * The rest of the program. Each save replaces `RUN` with a new number, so that the test can tell the output
 * of the runs apart.
 */
const mainSource = (http: string) => `
  import { Console, Effect, Layer, Schema } from "effect"
  import { Dashboard } from "@effect-raft/dashboard"
  import { NodeRaft } from "@effect-raft/node"
  import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
  const deposit = Layer.effectDiscard(Effect.gen(function* () {
    const bank = yield* Bank
    yield* bank.Deposit()
    yield* Console.log("run RUN has the total", String(yield* bank.Total()))
  }))
  const node = Layer.provideMerge(Dashboard.layer, NodeRaft.layerDev(Bank, { http: "${http}" }))
  NodeRuntime.runMain(NodeRaft.launch(Layer.provideMerge(deposit, node)))`

for (const [kind, { field, laterEdits, source: bankSource }] of Object.entries(banks))
  Command.scenario(
    `${kind}: the node restarts after each edit, and drops its data only if that no longer fits the code`,
    () =>
      Effect.gen(function* () {
        const { address, directory, untilReady, url } = yield* Examples.install([])
        const file = NodePath.join(directory, "main.ts")
        // 101 is the offset of the port that `url(1)` refers to.
        let source = bankSource + mainSource(address(101))
        let run = 0
        const save = () => {
          run += 1
          NodeFs.writeFileSync(file, source.replace("RUN", String(run)))
        }
        save()
        // This runs `node --watch main.ts` in the directory.
        const watcher = yield* Command.start([file], "", {
          program: "--watch",
          shell: 'cd "$DIRECTORY" && exec "$@"',
          env: { DIRECTORY: directory },
          detached: true
        })

        /**
         * Waits until the latest run is ready. "Failed running" is what `node --watch` prints if the program
         * fails.
         */
        const awaitRun = Effect.gen(function* () {
          const [, total] = yield* watcher.waitForOutput(
            new RegExp(`run ${run} has the total (\\d+)\n|Failed running`)
          )
          expect(total, "the process has failed").toBeDefined()
          yield* untilReady(1)
          return {
            total: Number(total),
            resets: watcher.stdout().split("Starting empty, because").length - 1
          }
        })
        const edit = (from: string, to: string) =>
          Effect.suspend(() => {
            source = source.replaceAll(from, to)
            save()
            return awaitRun
          })

        // The first run serves the dashboard, and answers the CLI.
        expect(yield* awaitRun).toEqual({ total: 10, resets: 0 })
        expect(watcher.stdout()).toContain(`Development node at ${url(1)}`)
        expect((yield* Http.request("GET", `${url(1)}/`)).status).toBe(200)
        expect((yield* Command.run(["status", "--endpoint", url(1)])).stdout).toMatch(/dev +voter/)

        // An edit of white space keeps the data, but a new field causes a reset.
        expect(yield* edit("const bank", "const  bank")).toEqual({ total: 20, resets: 0 })
        expect(yield* edit("/* field */", field)).toEqual({ total: 10, resets: 1 })
        for (const { from, to, ...expected } of laterEdits) expect(yield* edit(from, to)).toEqual(expected)
        expect(watcher.stdout()).not.toContain("ERROR")

        if (kind !== "SQL machine") return
        // Add a migration that would succeed on an empty table, but fails because some deposits are equal. A
        // reset would hide that bug, so the program must fail, and report it once.
        source = source.replace(`(100)"`, `(100)", "CREATE UNIQUE INDEX once ON deposits (amount)"`)
        save()
        yield* watcher.waitForOutput(/Failed running/)
        expect(watcher.stdout().match(/migration 3 failed/g)).toHaveLength(1)
      })
  )
