/**
 * Tests of `RaftTest.simulateOnDisk`, with which users test their own _storage engine_: a state machine that
 * keeps its state on disk, together with its _position_ in the log. An engine applies commands, flushes,
 * _exports_ a copy of its state for a follower that is far behind, and _installs_ such a copy.
 *
 * The engine here is `TextEngine`, which appends to texts on a simulated disk. The simulation must fail when
 * a test switches on a bug that only a crash or a copy reveals. `OnDiskRuns.ts` runs it without a bug.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RaftTest from "../../src/RaftTest.ts"
import * as TextEngine from "../support/TextEngine.ts"

/** The key-value service that runs on the engine, and the appends and reads that clients send to it. */
const { service, workload } = TextEngine

const options = { duration: "6 seconds", size: 3, runs: 20 } as const

/** Returns the `SimulationFailed` with which a simulation dies. Any other result fails the test. */
const failureOf = (simulation: Effect.Effect<RaftTest.Summary>) =>
  Effect.map(Effect.catchDefect(simulation, Effect.succeed), (result) =>
    result instanceof RaftTest.SimulationFailed ? result : assert.fail(`it has not failed: ${String(result)}`)
  )

// A failure's message begins with its kind. `Divergence` means that nodes have different states, `History`
// that the clients' results are wrong, and `InvalidOptions` that a node has refused to start on its database.
it.effect.each([
  // After a crash, the state is older than the entries that the log still has.
  ["does not flush", /^InvalidOptions: .*database is (empty|too old)/],
  // The data and the position are separate writes, so a crash can keep one without the other.
  ["stores the position apart", /^(Divergence|History|InvalidOptions): /],
  // The engine writes extra rows under "history/", which a node that installs a copy never gets.
  ["leaves its history out of an export", /^Divergence: .*data\["history\//],
  // The export reads the live state instead of a snapshot, so it can include later commands.
  ["does not pin its export", /^(Divergence|History): /]
] as const)("the simulation fails for an engine that $0", ([bug, expectedMessage]) =>
  Effect.gen(function* () {
    const { message, report } = yield* failureOf(
      RaftTest.simulateOnDisk(TextEngine.layer(bug), service, workload, options)
    )
    assert.match(message, expectedMessage)

    // The simulator _shrinks_ a failed run: it repeats it with fewer faults, and reports the shortest run
    // that still fails. If those runs found the data of earlier ones on their disks, they would fail at once
    // and without a fault. So check that the reported run has done what it takes to reveal the bug.
    if (bug.endsWith("export")) {
      // That takes a copy, which a slow follower can get without any fault.
      assert.isAbove(report.counters.statesInstalled, 0)
    } else {
      // That takes a fault, and the message lists each one in a line like this.
      assert.match(message, /^ {2}at \d+ ms for/m)
    }
    assert.isAbove(report.operations, 0)
  })
)

it.effect("with `observe`, the nodes are compared by what it reads, and not by the rows on their disks", () =>
  Effect.gen(function* () {
    // With this bug the nodes' rows differ, as the test above shows. Their texts don't, so this passes.
    const engine = TextEngine.layer("leaves its history out of an export")
    const readText = TextEngine.Texts.use((read) => read("k1"))
    yield* RaftTest.simulateOnDisk(engine, service, workload, { ...options, runs: 5, observe: readText })

    // Each node's disk has its own name, so observing that fails even without faults.
    const readDiskName = RaftTest.Disk.useSync(({ name }) => name)
    const { message } = yield* failureOf(
      RaftTest.simulateOnDisk(engine, service, workload, {
        ...options,
        faults: "none",
        observe: readDiskName
      })
    )
    assert.match(message, /^Divergence: .*data is "default-n\d-disk1"/)
  })
)

// A simulation runs synchronously in virtual time, so a promise cannot settle while it runs.
it.effect.each(["opens", "applies"] as const)(
  "the simulation fails with an explanation if an engine waits for a promise when it $0",
  (when) =>
    Effect.gen(function* () {
      const awaitPromise = Effect.promise(() => Promise.resolve())
      // The engine gets a disk that waits for the promise, either before it is handed over or in each write.
      const waitingDisk = Layer.effect(
        RaftTest.Disk,
        RaftTest.Disk.use((disk) =>
          when === "opens"
            ? Effect.as(awaitPromise, disk)
            : Effect.succeed({ ...disk, write: (rows) => Effect.andThen(awaitPromise, disk.write(rows)) })
        )
      )
      const { message } = yield* failureOf(
        RaftTest.simulateOnDisk(Layer.provide(TextEngine.layer(), waitingDisk), service, workload, {
          ...options,
          clients: 1,
          duration: "1 second",
          faults: "none"
        })
      )
      assert.match(message, /^Stuck: Your code is stuck waiting for a promise/)
    })
)
