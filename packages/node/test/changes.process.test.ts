/**
 * Tests that the live queries of a remote client survive a restart of the node that serves them. A _live
 * query_ (`changes()`) is a Stream that emits the answer to a query, and then a new answer when it changes.
 *
 * Three nodes and two clients run in this process, with real files and TCP.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { join } from "node:path"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import { addresses, temporaryDirectory } from "../../../tests/support/Command.ts"

/**
 * A list of numbers. The answer to `All` changes with every command, but `Hundreds` only with every 100th.
 */
class Numbers extends StateMachine.Service<Numbers>()("test/Numbers", {
  state: Schema.Array(Schema.Int),
  initial: [],
  commands: { Add: { payload: { next: Schema.Int }, apply: (all, { next }) => ({ state: [...all, next] }) } },
  queries: {
    All: { success: Schema.Array(Schema.Int), read: (all) => all },
    Hundreds: { success: Schema.Int, read: ({ length }) => Math.floor(length / 100) }
  }
}) {}

/** How many numbers the writer adds, from 0 upwards. */
const total = 200

/** With this pause after each command, the writing takes at least a second, and so overlaps the restarts. */
const writePauseMillis = 5
const restartPauseMillis = 300

it.live("live queries emit no answer twice or out of order while the nodes restart one by one", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const members = yield* addresses
    const clients = yield* addresses
    const ids = ["n1", "n2", "n3"] as const
    /** Starts a node, and returns its Scope. Closing that Scope stops the node. */
    const start = Effect.fnUntraced(function* (nodeId: (typeof ids)[number]) {
      const scope = yield* Scope.fork(yield* Effect.scope)
      const options = { nodeId, members, directory: join(directory, nodeId), clients: clients[nodeId] }
      yield* Layer.buildWithScope(NodeRaft.layer(Numbers, { ...options, config: LongTimeouts.config }), scope)
      return scope
    })
    const scopes = new Map<string, Scope.Closeable>()
    for (const id of ids) scopes.set(id, yield* start(id))

    const endpoints = Object.values(clients)
    const connect = () =>
      Effect.map(
        Layer.build(NodeRaft.layerClient(Numbers, { ...LongTimeouts.client, endpoints })),
        Context.get(Numbers)
      )
    const writer = yield* connect()
    const reader = yield* connect()
    // The first command also waits until the cluster has a leader.
    yield* writer.Add({ next: 0 })

    // The reader collects the answers to both queries, until they show the last number.
    const followingAll = yield* reader.All.changes().pipe(
      Stream.takeUntil((all) => all.length === total),
      Stream.runCollect,
      Effect.forkChild
    )
    const followingHundreds = yield* reader.Hundreds.changes().pipe(
      Stream.takeUntil((hundreds) => hundreds === total / 100),
      Stream.runCollect,
      Effect.forkChild
    )

    // While the writer adds the other numbers, restart every node. One of them is serving the reader.
    const numbers = Array.from({ length: total }, (_, index) => index)
    const writing = yield* Effect.forEach(numbers.slice(1), (next) =>
      Effect.andThen(writer.Add({ next }), Effect.sleep(writePauseMillis))
    ).pipe(Effect.forkChild)
    for (const id of ids) {
      yield* Effect.sleep(restartPauseMillis)
      yield* Scope.close(scopes.get(id)!, Exit.void)
      scopes.set(id, yield* start(id))
    }
    yield* Fiber.join(writing)

    // An answer that is the same after a reconnection is not emitted again.
    assert.deepStrictEqual(yield* Fiber.join(followingHundreds), [0, 1, 2])
    // A live query may skip answers, but each list must be longer than the one before it.
    const lists = yield* Fiber.join(followingAll)
    for (let index = 1; index < lists.length; index++)
      assert.isAbove(lists[index]!.length, lists[index - 1]!.length)
    assert.deepStrictEqual(lists.at(-1), numbers)
  }).pipe(Effect.scoped)
)
