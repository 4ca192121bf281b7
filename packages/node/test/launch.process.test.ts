/**
 * Tests how `NodeRaft.launch` ends when its node fails or is stopped, and what it logs about a node that
 * joins.
 *
 * `launch` runs as a fiber of this process. Interrupting that fiber stands for SIGTERM, which `runMain` turns
 * into an interruption. supervised.process.test.ts sends real signals, and checks the real exit codes.
 *
 * `layerNode` is a cluster of one node in memory. Some tests wrap its `RaftNode` service to observe or script
 * it. They learn that the node has started when `launch` begins to wait for `failure`.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { fromReason, type NodeStopped, type RaftError, StorageFailure } from "@effect-raft/core/RaftError"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import { rmSync } from "node:fs"
import { join } from "node:path"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import { addresses, temporaryDirectory } from "../../../tests/support/Command.ts"
import * as LogCapture from "../../../tests/support/LogCapture.ts"
import { layerNode } from "./support/Serving.ts"
import { Total } from "./support/Total.ts"

it.live("launch fails with the reason when its node can no longer write to its directory", () =>
  Effect.gen(function* () {
    const directory = join(yield* temporaryDirectory, "n1")
    const { n1 } = yield* addresses
    const app = Layer.effectDiscard(
      Effect.gen(function* () {
        const total = yield* Total
        yield* total.Add({ by: 1 })
        // Without its lock file, the node's store refuses all further writes. So the next command stops the
        // node.
        rmSync(join(directory, "store.lock"))
        yield* Effect.ignore(total.Add({ by: 1 }))
      })
    ).pipe(
      Layer.provideMerge(
        NodeRaft.layer(Total, { nodeId: "n1", members: { n1 }, directory, config: LongTimeouts.soleConfig })
      )
    )
    const { message } = yield* Effect.flip(NodeRaft.launch(app))
    assert.match(message, /its storage failed: .*store\.lock was removed while the node was running/)
  })
)

it.live("a node that is stopped transfers leadership before the application's layers are released", () =>
  Effect.gen(function* () {
    const steps: Array<string> = []
    const record = (step: string) =>
      Effect.sync(() => {
        steps.push(step)
      })
    const started = yield* Deferred.make<void>()
    const observedNode = Layer.effect(
      RaftNode,
      Effect.acquireRelease(
        Effect.map(RaftNode, (node) => ({
          ...node,
          failure: Effect.andThen(Deferred.succeed(started, undefined), node.failure),
          transferLeadership: () => Effect.as(record("transfer"), "n2")
        })),
        () => record("release")
      )
    )

    const launched = yield* Effect.forkChild(NodeRaft.launch(Layer.provide(observedNode, layerNode)))
    yield* Deferred.await(started)
    yield* Fiber.interrupt(launched)
    assert.deepStrictEqual(steps, ["transfer", "release"])
  })
)

it.live("launch fails with the node's error if the node fails while it is being stopped", () =>
  Effect.gen(function* () {
    const started = yield* Deferred.make<void>()
    const failure = yield* Deferred.make<never, RaftError<NodeStopped>>()
    const error = fromReason(new StorageFailure({ detail: "EIO" })) as RaftError<NodeStopped>
    const failsOnRelease = Layer.effect(
      RaftNode,
      Effect.acquireRelease(
        Effect.map(RaftNode, (node) => ({
          ...node,
          failure: Effect.andThen(Deferred.succeed(started, undefined), Deferred.await(failure))
        })),
        () => Deferred.fail(failure, error)
      )
    )

    const launched = yield* Effect.forkChild(NodeRaft.launch(Layer.provide(failsOnRelease, layerNode)))
    yield* Deferred.await(started)
    yield* Fiber.interrupt(launched)
    const exit = yield* Fiber.await(launched)
    assert.isTrue(Exit.hasFails(exit))
    assert.strictEqual(Option.getOrUndefined(Exit.findErrorOption(exit)), error)
  })
)

// After an interruption, `runMain` exits with code 130, which a supervisor takes for a crash. To turn that
// into 0, `launch` adds a listener named `exitCleanly` for the process's `exit` event.
it.live(
  "launch adds its listener for exit code 0 if it is interrupted, but not if a layer interrupts itself",
  () =>
    Effect.gen(function* () {
      const cleanExitListeners = () => process.listeners("exit").filter(({ name }) => name === "exitCleanly")
      /** Launches an application that has a layer which runs `build`. */
      const launch = (build: Effect.Effect<never>) =>
        NodeRaft.launch(Layer.provideMerge(Layer.effectDiscard(build), layerNode))
      // Earlier tests in this process have interrupted their launches, and left the listener behind.
      for (const listener of cleanExitListeners()) process.off("exit", listener)

      // The layer interrupts itself. Nobody has asked the process to stop, so it must not exit with 0.
      yield* Fiber.await(yield* Effect.forkChild(launch(Effect.interrupt)))
      assert.lengthOf(cleanExitListeners(), 0)

      // The timeout interrupts `launch` from outside, as a signal would.
      yield* Effect.timeoutOption(launch(Effect.never), "20 millis")
      assert.lengthOf(cleanExitListeners(), 1)
    })
)

it.effect.each([true, false])(
  "launch logs that a new node is waiting to be added only if it joins (join: %s)",
  (isJoining) =>
    Effect.gen(function* () {
      const logs = LogCapture.make()
      const { n1, n2 } = yield* addresses
      // n2 never starts. So the node that doesn't join is waiting too, but to create its cluster.
      const membership = isJoining ? { join: true, address: n1 } : { members: { n1, n2 } }
      const node = yield* Layer.build(
        NodeRaft.layer(Total, { nodeId: "n1", directory: yield* temporaryDirectory, ...membership })
      )
      yield* Effect.forkChild(Effect.provide(NodeRaft.launch(Layer.succeedContext(node)), logs.layer), {
        startImmediately: true
      })
      // `launch` checks the node's membership every 5 seconds, so this covers several checks.
      yield* Effect.replicateEffect(TestClock.adjust("6 seconds"), 3)
      assert.strictEqual(logs.lines.join().includes("n1 has no data and is waiting to be added"), isJoining)
    })
)
