/**
 * Tests the _trial_ of an upgrade. The _switch_ to a new version of a state machine cannot be undone, so the
 * leader first runs that version's `migrate` on a copy of the state. If the trial fails or the heap has no
 * space for it, the group stays at its version, and the leader checks again a minute later.
 *
 * Most tests run real nodes on virtual time, some with a fake heap. Some use `TestCluster`, because
 * `RaftTest` checks each state: it would fail the test at an invalid one, and takes seconds for a large one.
 */
import { RaftTest } from "@effect-raft/testing"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { identity } from "effect/Function"
import * as HashSet from "effect/HashSet"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import { onVirtualTime } from "../../../../../tests/support/ClusterTest.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import { Heap } from "../../../src/RaftNode.ts"
import * as Versions from "../../../src/internal/machines/definition/Versions.ts"
import * as TrialMemory from "../../../src/internal/machines/replica/TrialMemory.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

const megabyte = 1_000_000

/** Version 0 of a state machine whose state is one string. The test sets its size. */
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

/** A version 1 with a `migrate`, which needs a trial. */
const Migrated = StateMachine.Service<"Text">()("test/Text", {
  previous: Text,
  migrate: (text) => text.slice(0, 1)
})

/** A version 1 that only adds a command. It _keeps the state_, and so needs no trial. */
const WithSameState = StateMachine.Service<"Text">()("test/Text", {
  previous: Text,
  commands: { Clear: { apply: () => ({ state: "" }) } }
})

interface HeapOptions {
  readonly liveMegabytes: number
  readonly garbageMegabytes?: number
  readonly isLimitEnforced?: boolean
}

/** A heap with a limit of 100 MB. The test sets `liveBytes`, and `garbageBytes`, which a collection frees. */
const makeHeap = ({ liveMegabytes, garbageMegabytes = 0, isLimitEnforced = true }: HeapOptions) => {
  const heap = {
    liveBytes: liveMegabytes * megabyte,
    garbageBytes: garbageMegabytes * megabyte,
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

/** These tests are not about the memory quota, so it is set to the whole heap. */
const config = { memoryQuotaBytes: 100 * megabyte }

/**
 * Starts a single node with a state of this size, and deploys `next`. It then waits for longer than the 30
 * seconds that the leader waits for a garbage collection. `status` reads the state machine's status.
 */
const deployOnHeap = Effect.fnUntraced(function* (
  next: typeof Migrated | typeof WithSameState,
  { heap, stateMegabytes }: { readonly heap: Heap["Service"]; readonly stateMegabytes: number }
) {
  const withHeap = Effect.provideService(Heap, heap)
  const { cluster, deploy } = yield* withHeap(
    startCluster(Text, { startWith: Text, size: 1, seed: "heap", config })
  )
  yield* cluster.at("n1").Resize({ megabytes: stateMegabytes })
  yield* withHeap(deploy(next))
  yield* cluster.advance("40 seconds")
  const status = Effect.map(cluster.node("n1").status, ({ machines }) => machines[0]!)
  return { cluster, status }
})

/**
 * Starts a `TestCluster` whose nodes run `startWith`, and whose clients have the methods of `client`.
 * `deploy` restarts one node after the other with another version.
 */
const startCluster = Effect.fnUntraced(function* <Self, Name extends string, State, Command, Methods>(
  client: StateMachine.Class<Self, Name, State, Command, Methods>,
  { startWith, ...options }: TestCluster.Options & { readonly startWith: TestCluster.Version }
) {
  let program = startWith
  const cluster = yield* TestCluster.make(client, { ...options, isDeterministic: false }, () => program)
  const deploy = Effect.fnUntraced(function* (next: TestCluster.Version) {
    program = next
    for (const nodeId of cluster.nodeIds) yield* cluster.restart(nodeId)
  })
  return { cluster, deploy }
})

describe("when a trial runs", () => {
  it.effect(
    "no trial runs while a pending timer blocks the upgrade, and the trial afterwards sees the state of that time",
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
        // Version 1 lacks the command of the timer, and its `migrate` throws for an address without "@".
        const Domains = StateMachine.Service<"Mails">()("test/Mails", {
          previous: Mails,
          without: ["Plan", "Remind"],
          migrate: (mails) => {
            migrations += 1
            return mails.map((mail) => mail.split("@")[1]!.toLowerCase())
          }
        })
        // A node remembers a passed trial for 20 election timeouts. With this timeout, a trial that had run
        // too early would still count at the next check, a minute later.
        const { cluster, deploy } = yield* startCluster(Mails, {
          startWith: Mails,
          size: 1,
          seed: "pending",
          config: { electionTimeoutMillis: 5000 }
        })
        yield* cluster.awaitLeader({ within: "1 minute" })

        // Version 1 is deployed while the timer is pending.
        yield* cluster.at("n1").Plan()
        yield* deploy(Domains)
        yield* cluster.advance("20 seconds")
        assert.strictEqual(migrations, 0)

        // The state becomes one that `migrate` cannot handle. After the timer has run, the trial finds that.
        yield* cluster.at("n1").Add({ mail: "no domain" })
        yield* cluster.expectFailure("the upgrade to version 1 failed")
        yield* cluster.advance("1 minute")
        const { failedUpgrade, version } = (yield* cluster.node("n1").status).machines[0]!
        assert.strictEqual(version, 0)
        assert.include(failedUpgrade?.error, "toLowerCase")
      })
  )

  it.effect(
    "after a failed trial and a rollback of all nodes, a corrected version 1 with another Schema becomes active",
    () =>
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
        const { cluster, deploy } = yield* startCluster(Corrected, {
          startWith: Text,
          size: 3,
          seed: "correction"
        })
        yield* cluster.awaitLeader()
        yield* cluster.expectFailure("the upgrade to version 1 failed")
        for (const next of [Faulty, Text, Corrected]) {
          yield* deploy(next)
          yield* cluster.advance("5 seconds")
        }
        assert.strictEqual((yield* cluster.node("n1").status).machines[0]!.version, 1)
      })
  )

  /**
   * Starts a cluster with `Text`. `deploySlowVersion` gives a node a version 1 whose `migrate` seems to block
   * it for two seconds. Virtual time can't pass inside `migrate`, so the node is cut off for that long
   * instead. `runs` counts the calls of `migrate` on each node.
   */
  const startForSlowMigrate = Effect.fnUntraced(function* (size: number) {
    const blockedNodes = yield* Queue.unbounded<NodeId>()
    const runs = new Map<NodeId, number>()
    const programs = new Map<NodeId, TestCluster.Version>()
    const options = { size, seed: `${size}`, isDeterministic: false }
    const cluster = yield* TestCluster.make(Text, options, (nodeId) => programs.get(nodeId) ?? Text)
    const resumeLater = (nodeId: NodeId) =>
      Effect.sync(() => cluster.network.resume(cluster.addressOf(nodeId))).pipe(
        Effect.delay("2 seconds"),
        Effect.forkScoped
      )
    yield* Effect.forkScoped(Effect.forever(Effect.flatMap(Queue.take(blockedNodes), resumeLater)))
    const deploySlowVersion = Effect.fnUntraced(function* (nodeId: NodeId) {
      const migrate = (text: string): string => {
        runs.set(nodeId, (runs.get(nodeId) ?? 0) + 1)
        cluster.network.pause(cluster.addressOf(nodeId))
        Queue.offerUnsafe(blockedNodes, nodeId)
        return text
      }
      programs.set(nodeId, StateMachine.Service<"Text">()("test/Text", { previous: Text, migrate }))
      yield* cluster.restart(nodeId)
    })
    return { cluster, deploySlowVersion, runs }
  })

  // A trial that outlasts the election timeout deposes the leader before it can propose the upgrade. So a
  // node remembers that its trial has passed, and proposes at once when it leads again.
  it.effect.each([3, 5])(
    "if migrate is so slow that it deposes the leader, each of %i nodes tries it at most once, and the group switches",
    (size) =>
      // `onVirtualTime` gives the test a virtual clock of its own, and takes the seed.
      onVirtualTime(
        `slow migrate ${size}`,
        Effect.gen(function* () {
          const { cluster, deploySlowVersion, runs } = yield* startForSlowMigrate(size)
          yield* cluster.awaitLeader()
          for (const nodeId of cluster.nodeIds) yield* deploySlowVersion(nodeId)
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
})

describe("the memory for a trial", () => {
  it.effect(
    "while the heap has no space for a trial, the status says so, and the upgrade follows once it has",
    () =>
      Effect.gen(function* () {
        // A trial needs twice the 20 MB of the state: for the copy, and for the result of `migrate`. With 61
        // MB in use, that is just above the limit.
        const heap = makeHeap({ liveMegabytes: 61 })
        const { cluster, status } = yield* deployOnHeap(Migrated, { heap, stateMegabytes: 20 })
        const waiting = yield* status
        assert.strictEqual(waiting.version, 0)
        assert.match(waiting.failedUpgrade?.error ?? "", /too little free space .* larger heap/)

        // Now it just fits, which the leader finds at its next check.
        heap.liveBytes = 59 * megabyte
        yield* cluster.advance("60 seconds")
        const upgraded = yield* status
        assert.strictEqual(upgraded.version, 1)
        assert.isUndefined(upgraded.failedUpgrade)
      })
  )

  // A state of up to 16 MiB counts as small.
  it.effect.each([
    { why: "the state is small", next: Migrated, stateMegabytes: 10, heap: makeHeap({ liveMegabytes: 95 }) },
    {
      why: "the runtime does not enforce the limit",
      next: Migrated,
      stateMegabytes: 20,
      heap: makeHeap({ liveMegabytes: 95, isLimitEnforced: false })
    },
    {
      why: "the new version keeps the state",
      next: WithSameState,
      stateMegabytes: 20,
      heap: makeHeap({ liveMegabytes: 95 })
    },
    {
      why: "most of it is garbage",
      next: Migrated,
      stateMegabytes: 20,
      heap: makeHeap({ liveMegabytes: 30, garbageMegabytes: 65 })
    }
  ])("a nearly full heap does not stop an upgrade if $why", ({ heap, next, stateMegabytes }) =>
    Effect.gen(function* () {
      const { status } = yield* deployOnHeap(next, { heap, stateMegabytes })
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
        const withHeap = Effect.provideService(Heap, { ...makeHeap({ liveMegabytes: 10 }), allocatedBytes })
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
        // If the trials overlapped, both would measure before either migrates, and count on the same free
        // space.
        assert.deepStrictEqual(events.slice(0, 2), ["measure", "migrate"])
      })
  )
})

describe("the estimate of a state's memory", () => {
  const count = 100_000
  const listOf = <A>(make: (index: number) => A) => Array.from({ length: count }, (_, index) => make(index))
  /** A string with the length of a UUID. */
  const uuid = (index: number) => String(index).padStart(36, "0")

  // `measuredBytes` are the bytes for each element, as measured in the heap of Node 26.
  it.effect.each([
    {
      contents: "a HashSet of numbers",
      makeState: () => HashSet.fromIterable(listOf(identity)),
      measuredBytes: 114
    },
    { contents: "a Set of numbers", makeState: () => new Set(listOf(identity)), measuredBytes: 26 },
    {
      contents: "a Record with UUIDs as keys",
      makeState: () => Object.fromEntries(listOf((index) => [uuid(index), index])),
      measuredBytes: 119
    },
    { contents: "small byte arrays", makeState: () => listOf(() => new Uint8Array(32)), measuredBytes: 256 },
    { contents: "bigints", makeState: () => listOf(BigInt), measuredBytes: 32 },
    {
      contents: "texts with one curly apostrophe",
      makeState: () => listOf(() => `’${"a".repeat(499)}`),
      measuredBytes: 1024
    }
  ])("is within a factor of 1.5 for $contents", ({ makeState, measuredBytes }) =>
    Effect.map(TrialMemory.estimateBytes(makeState(), Infinity), (bytes) => {
      assert.isAbove(bytes / count, measuredBytes / 1.5)
      assert.isBelow(bytes / count, measuredBytes * 1.5)
    })
  )
})

describe("the log of a trial", () => {
  /** `Add` accepts fractions, which make the state invalid. */
  const Blocks = StateMachine.Service<"Blocks">()("test/Blocks", {
    state: Schema.Int,
    initial: 0,
    commands: {
      Add: { payload: { by: Schema.Finite }, apply: (blocks, { by }) => ({ state: blocks + by }) }
    }
  })

  /**
   * Brings the state to `state`, deploys a version with `migrate`, and returns the lines about the upgrade.
   */
  const logOfRelease = ({ migrate, state }: { state: number; migrate: (blocks: number) => number }) => {
    const logs = LogCapture.make()
    return Effect.gen(function* () {
      const Next = StateMachine.Service<"Blocks">()("test/Blocks", { previous: Blocks, migrate })
      const { cluster, deploy } = yield* startCluster(Next, { startWith: Blocks, size: 1, seed: "log" })
      yield* cluster.at("n1").Add({ by: state })
      yield* cluster.expectFailure("the upgrade to version 1 failed")
      yield* deploy(Next)
      yield* cluster.advance("5 seconds")
      return logs.lines.filter((line) => line.includes("the upgrade"))
    }).pipe(Effect.provide(logs.layer))
  }

  it.effect("shows its start, and advises to roll all nodes back if migrate returns an invalid state", () =>
    Effect.gen(function* () {
      // The state 1 is valid, but `migrate` makes it 0.5.
      const [start, failure] = yield* logOfRelease({ state: 1, migrate: (blocks) => blocks / 2 })
      assert.strictEqual(start, "Trying the upgrade of test/Blocks to version 1 on a copy of the state")
      assert.include(failure, "Roll all nodes back")
      assert.notInclude(failure, "the current state")
    })
  )

  it.effect("blames the current state if that is invalid, and says how to repair it", () =>
    Effect.gen(function* () {
      // The state 0.5 is invalid, so it cannot be copied, although `migrate` would repair it.
      const lines = yield* logOfRelease({ state: 0.5, migrate: Math.ceil })
      assert.match(
        lines.at(-1)!,
        /the current state can't be copied, because its own Schema rejects it.*neither migrate nor state/
      )
    })
  )
})

describe("a version that keeps the state", () => {
  it.effect(
    "makes RaftTest blame the earlier state, and not a migration, if the state is invalid at the switch",
    () =>
      Effect.gen(function* () {
        // The Schema rejects every state once this is false. That stands for an invalid state that RaftTest's
        // checks after each command have skipped, as they may for a large one.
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
        const { cluster, deploy } = yield* startCluster(Repaired, {
          startWith: Usage,
          size: 1,
          seed: "repair"
        })
        yield* cluster.at("n1").WriteHalfBlock()
        yield* deploy(Repaired)
        yield* cluster.at("n1").Repair()
        assert.deepStrictEqual(yield* cluster.at("n1").state(), { blocks: 1 })
      })
  )

  it("is not one with a stricter Schema", () => {
    class Stricter extends StateMachine.Service<Stricter>()("test/Text", {
      previous: Text,
      state: Schema.String.check(Schema.isMaxLength(1)),
      migrate: identity,
      without: ["Resize"]
    }) {}
    assert.isFalse(Versions.keepsState(Stricter.internals.machine, 0, 1))
  })

  it("counts as such only if the upgrade to it skips no version with a migrate", () => {
    // Version 1 has a `migrate`, and version 2 changes nothing.
    class V2 extends StateMachine.Service<V2>()("test/Text", { previous: Migrated }) {}
    assert.isFalse(Versions.keepsState(V2.internals.machine, 0, 2))
    assert.isTrue(Versions.keepsState(V2.internals.machine, 1, 2))
  })
})
