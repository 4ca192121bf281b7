/** When the leader tries an upgrade on a copy of the state, and when it doesn't. */
import { RaftTest } from "@effect-raft/testing"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { identity } from "effect/Function"
import * as HashSet from "effect/HashSet"
import * as Logger from "effect/Logger"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import { virtually } from "../../../../../tests/support/ClusterTest.ts"
import { Heap } from "../../../src/RaftNode.ts"
import * as Versions from "../../../src/internal/machines/definition/Versions.ts"
import * as TrialMemory from "../../../src/internal/machines/replica/TrialMemory.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

const megabyte = 1_000_000

/** A state whose size the test sets. */
const defineText = (name: string) =>
  StateMachine.Service<"Text">()(name, {
    state: Schema.String,
    initial: "",
    commands: {
      Resize: {
        payload: { megabytes: Schema.Int },
        apply: (_, { megabytes }) => ({ state: "x".repeat(megabytes * megabyte) })
      }
    }
  })
const Text = defineText("test/Text")

const Migrated = StateMachine.Service<"Text">()("test/Text", {
  previous: Text,
  migrate: (text) => text.slice(0, 1)
})

const WithSameState = StateMachine.Service<"Text">()("test/Text", {
  previous: Text,
  commands: { Clear: { apply: () => ({ state: "" }) } }
})

/** A heap with a limit of 100 MB. The test sets `liveBytes`, and `garbageBytes`, which a collection frees. */
const makeHeap = (usedMegabytes: number, isLimitEnforced = true) => {
  const heap = {
    liveBytes: usedMegabytes * megabyte,
    garbageBytes: 0,
    limitBytes: 100 * megabyte,
    isLimitEnforced,
    usedBytes: (): number => heap.liveBytes,
    allocatedBytes: (): number => heap.liveBytes + heap.garbageBytes,
    requestCollection: Effect.sync(() => {
      heap.garbageBytes = 0
    })
  }
  return heap
}

/** The quota's alarm is a different subject, so the quota is the whole heap. */
const config = { memoryQuotaBytes: 100 * megabyte }

/** Deploys `next` on a single node, and waits for longer than the leader waits for a garbage collection. */
const release = Effect.fnUntraced(function* (
  next: typeof Migrated | typeof WithSameState,
  stateMegabytes: number,
  heap: Heap["Service"]
) {
  const withHeap = Effect.provideService(Heap, heap)
  const cluster = yield* withHeap(RaftTest.make(Text, { config, size: 1 }))
  yield* cluster.client(Text).Resize({ megabytes: stateMegabytes })
  yield* withHeap(cluster.deploy("n1", next))
  yield* cluster.advance("40 seconds")
  const status = Effect.map(cluster.node("n1").status, ({ machines }) => machines[0]!)
  return { cluster, status }
})

describe("the memory for a trial", () => {
  it.effect(
    "while two further states don't fit, the status says so, and the upgrade follows when they do",
    () =>
      Effect.gen(function* () {
        // 61 MB and twice 20 MB are just above the limit.
        const heap = makeHeap(61)
        const { cluster, status } = yield* release(Migrated, 20, heap)
        const waiting = yield* status
        assert.strictEqual(waiting.version, 0)
        assert.match(waiting.failedUpgrade?.error ?? "", /too little free space .* larger heap/)

        heap.liveBytes = 59 * megabyte
        yield* cluster.advance("60 seconds")
        const upgraded = yield* status
        assert.strictEqual(upgraded.version, 1)
        assert.isUndefined(upgraded.failedUpgrade)
      })
  )

  it.effect.each([
    ["the state is small", Migrated, 10, makeHeap(95)],
    ["the runtime does not enforce the limit", Migrated, 20, makeHeap(95, false)],
    ["the new version keeps the state", WithSameState, 20, makeHeap(95)],
    ["most of it is garbage", Migrated, 20, Object.assign(makeHeap(30), { garbageBytes: 65 * megabyte })]
  ] as const)("a nearly full heap does not stop an upgrade if $0", ([, next, stateMegabytes, heap]) =>
    Effect.gen(function* () {
      const { status } = yield* release(next, stateMegabytes, heap)
      assert.strictEqual((yield* status).version, 1)
    })
  )

  it.effect(
    "of two machines on one heap, the second measures the free space only after the trial of the first",
    () =>
      Effect.gen(function* () {
        const Other = defineText("test/Other")
        const events: Array<"measure" | "migrate"> = []
        const migrate = (text: string): string => {
          events.push("migrate")
          return text
        }
        const allocatedBytes = (): number => {
          events.push("measure")
          return 10 * megabyte
        }
        const withHeap = Effect.provideService(Heap, { ...makeHeap(10), allocatedBytes })
        const cluster = yield* withHeap(RaftTest.make([Text, Other], { config, size: 1 }))
        // A state of several chunks makes a trial take several steps.
        yield* cluster.client(Text).Resize({ megabytes: 2 })
        yield* cluster.client(Other).Resize({ megabytes: 2 })
        yield* withHeap(
          cluster.deploy("n1", [
            StateMachine.Service<"Text">()("test/Text", { previous: Text, migrate }),
            StateMachine.Service<"Text">()("test/Other", { previous: Other, migrate })
          ])
        )
        yield* cluster.advance("5 seconds")
        const { machines } = yield* cluster.node("n1").status
        assert.deepStrictEqual(
          machines.map(({ version }) => version),
          [1, 1]
        )
        assert.deepStrictEqual(events.slice(0, 2), ["measure", "migrate"])
      })
  )
})

describe("the estimate of a state's memory", () => {
  const count = 100_000
  const listOf = <A>(make: (index: number) => A) => Array.from({ length: count }, (_, index) => make(index))
  const uuid = (index: number) => String(index).padStart(36, "0")

  // The last column has the bytes for each element, as measured in the heap of Node 26.
  it.effect.each([
    ["a HashSet of numbers", () => HashSet.fromIterable(listOf(identity)), 114],
    ["a Set of numbers", () => new Set(listOf(identity)), 26],
    ["a Record with UUIDs as keys", () => Object.fromEntries(listOf((index) => [uuid(index), index])), 119],
    ["small byte arrays", () => listOf(() => new Uint8Array(32)), 256],
    ["bigints", () => listOf(BigInt), 32],
    ["texts with one curly apostrophe", () => listOf(() => `’${"a".repeat(499)}`), 1024]
  ] as const)("is within a factor of 1.5 for $0", ([, makeState, measuredBytes]) =>
    Effect.map(TrialMemory.estimateBytes(makeState(), Infinity), (bytes) => {
      assert.isAbove(bytes / count, measuredBytes / 1.5)
      assert.isBelow(bytes / count, measuredBytes * 1.5)
    })
  )
})

it.effect(
  "while a pending timer delays the switch, no trial runs, and a later trial sees the later state",
  () =>
    Effect.gen(function* () {
      const Mails = StateMachine.Service<"Mails">()("test/Mails", {
        state: Schema.Array(Schema.String),
        initial: [],
        commands: {
          Add: {
            payload: { mail: Schema.String },
            apply: (mails, { mail }) => ({ state: [...mails, mail] })
          },
          Remind: { apply: (state) => ({ state }) },
          Plan: {
            apply: (state, _, meta) => {
              meta.schedule("Remind", {}, { after: "40 seconds" })
              return { state }
            }
          }
        }
      })
      let migrations = 0
      const Domains = StateMachine.Service<"Mails">()("test/Mails", {
        previous: Mails,
        without: ["Plan", "Remind"],
        migrate: (mails) => {
          migrations += 1
          return mails.map((mail) => mail.split("@")[1]!.toLowerCase())
        }
      })
      let program: TestCluster.Version = Mails
      // With this timeout, a node would remember a trial for longer than the pause after a refusal.
      const config = { electionTimeoutMillis: 5000 }
      const options = { size: 1, seed: "pending", isDeterministic: false, config }
      const cluster = yield* TestCluster.make(Mails, options, () => program)
      yield* cluster.awaitLeader({ within: "1 minute" })
      yield* cluster.at("n1").Plan()
      program = Domains
      yield* cluster.restart("n1")
      yield* cluster.advance("20 seconds")
      assert.strictEqual(migrations, 0)

      yield* cluster.at("n1").Add({ mail: "no domain" })
      yield* cluster.expectFailure("the upgrade to version 1 failed")
      yield* cluster.advance("1 minute")
      const { failedUpgrade, version } = (yield* cluster.node("n1").status).machines[0]!
      assert.strictEqual(version, 0)
      assert.include(failedUpgrade?.error, "toLowerCase")
    })
)

describe("the log of a trial", () => {
  const Blocks = StateMachine.Service<"Blocks">()("test/Blocks", {
    state: Schema.Int,
    initial: 0,
    commands: {
      Add: { payload: { by: Schema.Finite }, apply: (blocks, { by }) => ({ state: blocks + by }) }
    }
  })

  /** Adds `by` to the state, deploys a version with `migrate`, and returns the lines about the upgrade. */
  const logOfRelease = (by: number, migrate: (blocks: number) => number) => {
    const lines: Array<string> = []
    return Effect.gen(function* () {
      const Next = StateMachine.Service<"Blocks">()("test/Blocks", { previous: Blocks, migrate })
      let program: TestCluster.Version = Blocks
      const options = { size: 1, seed: "log", isDeterministic: false }
      const cluster = yield* TestCluster.make(Next, options, () => program)
      yield* cluster.at("n1").Add({ by })
      yield* cluster.expectFailure("the upgrade to version 1 failed")
      program = Next
      yield* cluster.restart("n1")
      yield* cluster.advance("5 seconds")
      return lines.filter((line) => line.includes("the upgrade"))
    }).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])))
  }

  it.effect("shows its start, and advises to roll all nodes back if migrate returns an invalid state", () =>
    Effect.gen(function* () {
      const [start, failure] = yield* logOfRelease(1, (blocks) => blocks / 2)
      assert.strictEqual(start, "Trying the upgrade of test/Blocks to version 1 on a copy of the state")
      assert.include(failure, "Roll all nodes back")
      assert.notInclude(failure, "the current state")
    })
  )

  it.effect("blames the current state if that is invalid, and says how to repair it", () =>
    Effect.gen(function* () {
      const lines = yield* logOfRelease(0.5, Math.ceil)
      assert.match(
        lines.at(-1)!,
        /the current state can't be copied, because its own Schema rejects it.*neither migrate nor state/
      )
    })
  )
})

it.effect("after a failed trial and a rollback of all nodes, a correction with another Schema switches", () =>
  Effect.gen(function* () {
    const Faulty = StateMachine.Service<"Text">()("test/Text", {
      previous: Text,
      state: Schema.Int,
      migrate: () => 0.5,
      without: ["Resize"]
    })
    const Corrected = StateMachine.Service<"Text">()("test/Text", {
      previous: Text,
      state: Schema.Struct({ length: Schema.Int }),
      migrate: ({ length }) => ({ length }),
      without: ["Resize"]
    })
    let program: TestCluster.Version = Text
    const options = { size: 3, seed: "correction", isDeterministic: false }
    const cluster = yield* TestCluster.make(Corrected, options, () => program)
    yield* cluster.awaitLeader()
    yield* cluster.expectFailure("the upgrade to version 1 failed")
    for (program of [Faulty, Text, Corrected]) {
      for (const nodeId of cluster.nodeIds) yield* cluster.restart(nodeId)
      yield* cluster.advance("5 seconds")
    }
    assert.strictEqual((yield* cluster.node("n1").status).machines[0]!.version, 1)
  })
)

describe("a version that keeps the state", () => {
  it.effect("is not said to have a migration when RaftTest finds an invalid state at the switch", () =>
    Effect.gen(function* () {
      // This stands for an invalid state that the checks have skipped, as they may for a large one.
      let isValid = true
      const First = StateMachine.Service<"Flag">()("test/Flag", {
        state: Schema.Int.check(Schema.makeFilter(() => isValid)),
        initial: 0,
        commands: { Add: { apply: (count) => ({ state: count + 1 }) } }
      })
      const Second = StateMachine.Service<"Flag">()("test/Flag", { previous: First })
      const rehearsal = Effect.gen(function* () {
        const cluster = yield* RaftTest.make(Second, { startWith: First, size: 2 })
        yield* cluster.deploy("n1", Second)
        yield* cluster.deploy("n2", Second)
        isValid = false
        yield* cluster.advance("5 seconds")
      })
      const exit = yield* Effect.exit(Effect.scoped(rehearsal))
      assert.include(String(exit), "the Schema rejects the state before the switch to version 1")
    })
  )

  it.effect(
    "becomes active although the state is invalid, so that its new command can repair the state",
    () =>
      Effect.gen(function* () {
        class Usage extends StateMachine.Service<Usage>()("test/Usage", {
          state: Schema.Struct({ blocks: Schema.Int }),
          initial: { blocks: 0 },
          commands: { WriteHalfBlock: { apply: ({ blocks }) => ({ state: { blocks: blocks + 0.5 } }) } }
        }) {}
        class Repaired extends StateMachine.Service<Repaired>()("test/Usage", {
          previous: Usage,
          commands: { Repair: { apply: ({ blocks }) => ({ state: { blocks: Math.ceil(blocks) } }) } }
        }) {}
        // `RaftTest.make` would fail the test as soon as the state is invalid.
        let program: TestCluster.Version = Usage
        const options = { size: 1, seed: "repair", isDeterministic: false }
        const cluster = yield* TestCluster.make(Repaired, options, () => program)
        yield* cluster.at("n1").WriteHalfBlock()
        program = Repaired
        yield* cluster.restart("n1")
        yield* cluster.at("n1").Repair()
        assert.deepStrictEqual(yield* cluster.at("n1").state(), { blocks: 1 })
      })
  )

  it("is not one with a stricter Schema, nor one that is reached by skipping a version with a migrate", () => {
    class Stricter extends StateMachine.Service<Stricter>()("test/Text", {
      previous: Text,
      state: Schema.String.check(Schema.isMaxLength(1)),
      migrate: identity,
      without: ["Resize"]
    }) {}
    class Later extends StateMachine.Service<Later>()("test/Text", { previous: Migrated }) {}
    assert.isFalse(Versions.keepsState(Stricter.internals.machine, 0, 1))
    assert.isFalse(Versions.keepsState(Later.internals.machine, 0, 2))
    assert.isTrue(Versions.keepsState(Later.internals.machine, 1, 2))
  })
})

it.effect.each([3, 5])(
  "a migrate that deposes each leader of %i nodes runs in one trial on each node at most, and the group switches",
  (size) =>
    virtually(
      `slow migrate ${size}`,
      Effect.gen(function* () {
        // Virtual time can't pass inside `migrate`. Instead, its node is cut off for as long as it would
        // block.
        const blockedNodes = yield* Queue.unbounded<NodeId>()
        const runs = new Map<NodeId, number>()
        const withSlowMigrate = (nodeId: NodeId) =>
          StateMachine.Service<"Text">()("test/Text", {
            previous: Text,
            migrate: (text) => {
              runs.set(nodeId, (runs.get(nodeId) ?? 0) + 1)
              cluster.network.pause(cluster.addressOf(nodeId))
              Queue.offerUnsafe(blockedNodes, nodeId)
              return text
            }
          })
        const programs = new Map<NodeId, TestCluster.Version>()
        const cluster = yield* TestCluster.make(
          Text,
          { size, seed: `${size}`, isDeterministic: false },
          (nodeId) => programs.get(nodeId) ?? Text
        )
        const resumeLater = (nodeId: NodeId) =>
          Effect.sync(() => cluster.network.resume(cluster.addressOf(nodeId))).pipe(
            Effect.delay("2 seconds"),
            Effect.forkScoped
          )
        yield* Effect.forkScoped(Effect.forever(Effect.flatMap(Queue.take(blockedNodes), resumeLater)))

        yield* cluster.awaitLeader()
        for (const nodeId of cluster.nodeIds) {
          programs.set(nodeId, withSlowMigrate(nodeId))
          yield* cluster.restart(nodeId)
        }
        yield* cluster.advance("1 minute")

        for (const nodeId of cluster.nodeIds) {
          const { machines } = yield* cluster.node(nodeId).status
          assert.strictEqual(machines[0]!.version, 1)
          // Once in its trial, and once at the switch.
          assert.isAtMost(runs.get(nodeId)!, 2)
        }
      })
    )
)
