/** The development loop: `NodeRaft.layerDev` under `node --watch`, while its state machine is edited. */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as Examples from "../support/Examples.ts"
import * as Http from "../support/Http.ts"

const machines = {
  Schema: {
    source: `
      import { StateMachine } from "@effect-raft/core"
      class Bank extends StateMachine.Service<Bank>()("Bank", {
        state: Schema.Struct({ total: Schema.Int /* field */ }),
        initial: { total: 0, owner: "" },
        commands: { Deposit: { apply: (state) => ({ state: { ...state, total: state.total + 10 } }) } },
        queries: { Total: { success: Schema.Int, read: ({ total }) => total } }
      }) {}`,
    field: ", owner: Schema.String",
    laterEdits: [
      { from: "Deposit", to: "PayIn", total: 10, resets: 2 },
      { from: "+ 10", to: "+ 9", total: 9, resets: 3 }
    ]
  },
  SQLite: {
    source: `
      import { SqlMachine } from "@effect-raft/sqlite"
      class Bank extends SqlMachine.Service<Bank>()("Bank", {
        migrations: ["CREATE TABLE deposits (amount INTEGER /* field */)" /* next */],
        commands: { Deposit: { apply: (sql) => void sql.run\`INSERT INTO deposits (amount) VALUES (0 + 10)\` } },
        queries: { Total: { success: Schema.Int, read: (sql) => sql.get\`SELECT sum(amount) AS total FROM deposits\`.total } }
      }) {}`,
    field: ", owner TEXT",
    // Only the edit of an applied migration costs the data.
    laterEdits: [
      { from: "Deposit", to: "PayIn", total: 20, resets: 1 },
      { from: "+ 10", to: "+ 9", total: 29, resets: 1 },
      { from: "/* next */", to: ', "INSERT INTO deposits (amount) VALUES (100)"', total: 138, resets: 1 }
    ]
  }
}

const main = (http: string) => `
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

for (const [kind, { field, laterEdits, source: machine }] of Object.entries(machines))
  Command.scenario(
    `${kind}: a new field, a renamed command and an edited handler each give a running node`,
    () =>
      Effect.gen(function* () {
        const { address, directory, untilReady, url } = yield* Examples.install([])
        const file = NodePath.join(directory, "main.ts")
        let source = machine + main(address(101))
        let run = 0
        const save = () => NodeFs.writeFileSync(file, source.replace("RUN", String(++run)))
        save()
        const watcher = yield* Command.start([file], "", {
          program: "--watch",
          shell: 'cd "$DIRECTORY" && exec "$@"',
          env: { DIRECTORY: directory, NODE_COMPILE_CACHE: Command.compileCache },
          detached: true
        })
        const outcome = Effect.gen(function* () {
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
        const edit = (before: string, after: string) =>
          Effect.suspend(() => {
            source = source.replaceAll(before, after)
            save()
            return outcome
          })

        expect(yield* outcome).toEqual({ total: 10, resets: 0 })
        expect(watcher.stdout()).toContain(`Development node at ${url(1)}`)
        expect((yield* Http.request("GET", `${url(1)}/`)).status).toBe(200)
        expect((yield* Command.run(["status", "--endpoint", url(1)])).stdout).toMatch(/dev +voter/)

        expect(yield* edit("const bank", "const  bank")).toEqual({ total: 20, resets: 0 })
        expect(yield* edit("/* field */", field)).toEqual({ total: 10, resets: 1 })
        for (const { from, to, ...expected } of laterEdits) expect(yield* edit(from, to)).toEqual(expected)
        expect(watcher.stdout()).not.toContain("ERROR")

        if (kind !== "SQLite") return
        // This migration fails only on the rows that are there.
        source = source.replace(`(100)"`, `(100)", "CREATE UNIQUE INDEX once ON deposits (amount)"`)
        save()
        yield* watcher.waitForOutput(/Failed running/)
        expect(watcher.stdout().match(/migration 3 failed/g)).toHaveLength(1)
      })
  )
