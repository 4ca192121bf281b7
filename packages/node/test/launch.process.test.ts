/** `NodeRaft.launch` ends the process when its node has failed, so that the process can be started again. */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { fromReason, type NodeStopped, type RaftError, StorageFailure } from "@effect-raft/core/RaftError"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as TestClock from "effect/testing/TestClock"
import { rmSync } from "node:fs"
import { join } from "node:path"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import { addresses, temporaryDirectory } from "../../../tests/support/Command.ts"
import { layerNode } from "./support/Serving.ts"
import { Total } from "./support/Total.ts"

it.live("a process ends with the reason when its node can no longer write", () =>
  Effect.gen(function* () {
    const directory = join(yield* temporaryDirectory, "n1")
    const { n1 } = yield* addresses
    const app = Layer.effectDiscard(
      Effect.gen(function* () {
        const total = yield* Total
        yield* total.Add({ by: 1 })
        // The store refuses all further writes.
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
    const step = (name: string) => Effect.sync(() => void steps.push(name))
    const running = yield* Deferred.make<void>()
    const observed = Layer.effect(
      RaftNode,
      Effect.acquireRelease(
        Effect.map(RaftNode, (node) => ({
          ...node,
          failure: Effect.andThen(Deferred.succeed(running, undefined), node.failure),
          transferLeadership: () => Effect.as(step("transfer"), "n2")
        })),
        () => step("release")
      )
    )
    const app = yield* Effect.forkChild(NodeRaft.launch(Layer.provide(observed, layerNode)))
    yield* Deferred.await(running)
    yield* Fiber.interrupt(app)
    assert.deepStrictEqual(steps, ["transfer", "release"])
  })
)

it.live("a node that fails while it is being stopped ends with that failure", () =>
  Effect.gen(function* () {
    const running = yield* Deferred.make<void>()
    const failure = yield* Deferred.make<never, RaftError<NodeStopped>>()
    const error = fromReason(new StorageFailure({ detail: "EIO" })) as RaftError<NodeStopped>
    const failing = Layer.effect(
      RaftNode,
      Effect.acquireRelease(
        Effect.map(RaftNode, (node) => ({
          ...node,
          failure: Effect.andThen(Deferred.succeed(running, undefined), Deferred.await(failure))
        })),
        () => Deferred.fail(failure, error)
      )
    )
    const app = yield* Effect.forkChild(NodeRaft.launch(Layer.provide(failing, layerNode)))
    yield* Deferred.await(running)
    yield* Fiber.interrupt(app)
    assert.isTrue(Exit.hasFails(yield* Fiber.await(app)))
  })
)

it.live("only an interruption from outside changes the exit code", () =>
  Effect.gen(function* () {
    const listeners = () => process.listeners("exit").filter(({ name }) => name === "exitCleanly")
    const launch = (app: Effect.Effect<never>) =>
      NodeRaft.launch(Layer.provideMerge(Layer.effectDiscard(app), layerNode))
    for (const listener of listeners()) process.off("exit", listener)
    yield* Fiber.await(yield* Effect.forkChild(launch(Effect.interrupt)))
    assert.lengthOf(listeners(), 0)
    yield* Effect.timeoutOption(launch(Effect.never), "20 millis")
    assert.lengthOf(listeners(), 1)
  })
)

it.effect.each([true, false])("only a node that joins logs that nobody has added it: %s", (isJoining) =>
  Effect.gen(function* () {
    const lines: Array<string> = []
    const logger = Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))])
    const { n1, n2 } = yield* addresses
    const place = isJoining ? { join: true, address: n1 } : { members: { n1, n2 } }
    const node = yield* Layer.build(
      NodeRaft.layer(Total, { nodeId: "n1", directory: yield* temporaryDirectory, ...place })
    )
    yield* Effect.forkChild(Effect.provide(NodeRaft.launch(Layer.succeedContext(node)), logger), {
      startImmediately: true
    })
    yield* Effect.replicateEffect(TestClock.adjust("6 seconds"), 3)
    assert.strictEqual(lines.join().includes("n1 has no data and is waiting to be added"), isJoining)
  })
)
