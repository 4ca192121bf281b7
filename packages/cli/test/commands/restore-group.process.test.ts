/** `restore --group-id`: which group a backup can become. */
import * as StateMachine from "@effect-raft/core/StateMachine"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as NodeFs from "node:fs"
import { addresses, scenario, temporaryDirectory } from "../../../../tests/support/Command.ts"
import { run } from "../../../../tests/support/InProcess.ts"

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (count) => ({ state: count + 1 }) } }
}) {}

const backUp = Effect.fnUntraced(function* (from: string, machine: object = Counter) {
  const [root, { n1, n2: http }] = [yield* temporaryDirectory, yield* addresses]
  const file = `${root}/old.backup`
  const layerOf = (groupId: string, directory: string) =>
    NodeRaft.layer(machine as typeof Counter, { nodeId: "n1", members: { n1 }, http, groupId, directory })
  const write = machine === Counter ? Counter.use(({ Add }) => Add()) : Effect.void
  yield* Effect.provide(
    Effect.andThen(write, run(["backup", file, "-e", `http://${http}`])),
    layerOf(from, `${root}/old`)
  )
  const restore = (to: string) =>
    run([
      "restore",
      file,
      "--group-id",
      to,
      "--directory",
      `${root}/${to}`,
      "--node-id",
      "n1",
      "--member",
      `n1=${n1}`
    ])
  return {
    /** Restores the backup, and returns what is paused in the new group. */
    startAs: Effect.fnUntraced(function* (to: string) {
      yield* restore(to)
      const status = Effect.andThen(
        Counter.use(({ state }) => state()),
        RaftNode.use((node) => node.status)
      )
      return (yield* Effect.provide(status, layerOf(to, `${root}/${to}`))).machines[0]!.schedule.paused
    }),
    expectRefused: Effect.fnUntraced(function* (to: string, message: string) {
      const { code, errorLines } = yield* restore(to)
      expect([code, errorLines.join()]).toEqual([2, expect.stringContaining(message)])
      expect(NodeFs.existsSync(`${root}/${to}`)).toBe(false)
    })
  }
})

scenario("the default group can become any group of a count, which starts paused", () =>
  Effect.gen(function* () {
    const { startAs } = yield* backUp("default")
    expect(yield* Effect.forEach(["0-of-1", "2-of-3", "default"], startAs)).toEqual(["All", "All", undefined])
  })
)

scenario("a group can become only one whose keys it has", () =>
  Effect.gen(function* () {
    const { expectRefused, startAs } = yield* backUp("1-of-2")
    expect(yield* startAs("5-of-6")).toBe("All")
    for (const to of ["0-of-2", "2-of-4", "1-of-3", "5-of-4", "1-of-0", "01-of-4", "default", "orders"])
      yield* expectRefused(to, "such as 1-of-4 or 3-of-4")
  })
)

scenario("neither the store nor a group with a name of its own can be split", () =>
  Effect.gen(function* () {
    yield* (yield* backUp("default", KvMachine)).expectRefused("0-of-2", "cannot be sharded")
    yield* (yield* backUp("orders")).expectRefused("0-of-2", 'only the group "default"')
  })
)
