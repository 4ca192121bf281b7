/**
 * Tests how `effect-raft restore` treats our own two state machines, which it recognizes by their names (see
 * `RestoredSchedule` in the core). The key-value store's schedule is never paused, and workflows always count
 * as pending work. schedule.process.test.ts tests the jobs of an application's state machine.
 *
 * The nodes and the CLI run in the test's process, with real files.
 */
import * as Leadership from "@effect-raft/core/Leadership"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { ClusterMachine } from "@effect-raft/workflows/ClusterMachine"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { addresses, scenario, temporaryDirectory, until } from "../../../../tests/support/Command.ts"
import { run } from "../../../../tests/support/InProcess.ts"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"

/** Stands for an application's own state machine. */
class Reminders extends StateMachine.Service<Reminders>()("test/Reminders", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Remind: { apply: (count) => ({ state: count + 1 }) },
    RemindTomorrow: {
      apply: (count, _, meta) => {
        meta.schedule("Remind", {}, { after: "1 day" })
        return { state: count }
      }
    }
  }
}) {}

/** Creates a key whose lease is about to expire. The store's timer for that is pending in the backup. */
const putWithLease = Effect.gen(function* () {
  const kv = yield* Kv
  yield* kv.put("lock", new Uint8Array(1), { lease: yield* kv.leases.grant("2 seconds") })
})

/**
 * Runs `prepare` on a cluster of one node, which has the store and the `others`, and backs it up. Returns a
 * function that plans a new cluster of n1, or of n1 and n2, and that restores and starts its nodes.
 */
const backUp = Effect.fnUntraced(
  function* <E>(
    prepare: Effect.Effect<unknown, E, Kv | Reminders | RaftNode>,
    {
      others = [Reminders]
    }: { readonly others?: ReadonlyArray<typeof Reminders | typeof ClusterMachine> } = {}
  ) {
    const machines = [KvMachine, ...others] as const
    const root = yield* temporaryDirectory
    const { n1, n2, n3: http } = yield* addresses
    const file = `${root}/old.backup`
    const layerNode = (options: {
      nodeId: string
      members: Record<string, string>
      directory: string
      http?: string
    }) =>
      Layer.provideMerge(Kv.layer, NodeRaft.layer(machines, { ...options, config: LongTimeouts.soleConfig }))

    yield* Effect.andThen(prepare, run(["backup", file, "-e", `http://${http}`])).pipe(
      Effect.provide(layerNode({ nodeId: "n1", members: { n1 }, directory: `${root}/old`, http }))
    )

    const now = String(Math.ceil(Date.now() / 1000))
    return (size: 1 | 2) => {
      const members: Record<string, string> = size === 1 ? { n1 } : { n1, n2 }
      const memberFlags = Object.entries(members).map(([id, address]) => `--member=${id}=${address}`)
      return {
        restore: (nodeId: string, ...flags: Array<string>) =>
          run([
            "restore",
            file,
            "--node-id",
            nodeId,
            "--directory",
            `${root}/${nodeId}`,
            "--continue-after",
            now,
            ...memberFlags,
            ...flags
          ]),
        layer: (nodeId: string) => Layer.fresh(layerNode({ nodeId, members, directory: `${root}/${nodeId}` }))
      }
    }
  },
  Effect.provide(Logger.layer([]))
)

const leaseAndTimer = Effect.andThen(
  Reminders.use(({ RemindTomorrow }) => RemindTomorrow()),
  putWithLease
)

scenario("a backup whose only pending work is the expiry of a lease needs no flag", () =>
  Effect.gen(function* () {
    const clusterOf = yield* backUp(putWithLease)
    const { code, outputLines } = yield* clusterOf(1).restore("n1")
    expect(code).toBe(0)
    expect(outputLines.join("\n")).not.toMatch(/^schedule:/m)
  })
)

scenario("after a restore with --paused, the application's timers wait, but a lease expires", () =>
  Effect.gen(function* () {
    const { layer, restore } = (yield* backUp(leaseAndTimer))(1)
    yield* restore("n1", "--paused")
    yield* Effect.gen(function* () {
      yield* until(
        Effect.map(
          Kv.use((kv) => kv.get("lock")),
          Option.isNone
        )
      )
      const status = yield* RaftNode.use((node) => node.status)
      const paused = status.machines.filter(({ schedule }) => schedule.paused === "All")
      expect(paused.map(({ name }) => name)).toEqual([Reminders.key])
    }).pipe(Effect.provide(Layer.provideMerge(layer("n1"), Logger.layer([]))))
  })
)

scenario(
  "after a restore of the store alone with --paused, a lease expires, but the leader's tasks wait",
  () =>
    Effect.gen(function* () {
      const { layer, restore } = (yield* backUp(putWithLease, { others: [] }))(1)
      expect((yield* restore("n1", "--paused")).outputLines.join("\n")).toContain("the leader's tasks wait")
      let hasTaskRun = false
      const task = Leadership.layer("reminders", () =>
        Effect.sync(() => {
          hasTaskRun = true
        })
      )
      yield* Effect.gen(function* () {
        const kv = yield* Kv
        const node = yield* RaftNode
        yield* until(Effect.map(kv.get("lock"), Option.isNone))
        expect(hasTaskRun).toBe(false)
        expect((yield* node.status).machines[0]!.schedule.tasksPaused).toBe(true)

        expect(yield* node.resumeSchedule()).toEqual({ resumed: true, stillPaused: [] })
        yield* until(Effect.sync(() => hasTaskRun))
      }).pipe(
        Effect.provide(task.pipe(Layer.provideMerge(layer("n1")), Layer.provideMerge(Logger.layer([]))))
      )
    })
)

scenario("two members refuse each other if only one is paused, although the store runs on both", () =>
  Effect.gen(function* () {
    const { layer, restore } = (yield* backUp(leaseAndTimer))(2)
    yield* restore("n1", "--paused")
    yield* restore("n2", "--run-jobs")

    const lines: Array<string> = []
    const { logger } = LogCapture.make({ onEntry: ({ text }) => lines.push(text) })
    yield* Layer.build(Layer.provide(Layer.merge(layer("n1"), layer("n2")), Logger.layer([logger])))
    yield* until(Effect.sync(() => /with a paused schedule.*pause all or none/.test(lines.join("\n"))))
  })
)

scenario("a backup with workflows needs a flag, although its schedule is empty", () =>
  Effect.gen(function* () {
    // The backup must have an entry of the workflows' state machine, and this one changes nothing. The write
    // before it waits for the node to lead.
    const touchWorkflows = RaftNode.use((node) => node.resumeSchedule({ machine: ClusterMachine.key }))
    const clusterOf = yield* backUp(Effect.andThen(putWithLease, touchWorkflows), {
      others: [ClusterMachine]
    })
    const { code, errorLines } = yield* clusterOf(1).restore("n1")
    expect([code, errorLines.join()]).toEqual([2, expect.stringContaining(`(of ${ClusterMachine.key})`)])
  })
)
