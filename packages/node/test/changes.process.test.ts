/** Live queries at a remote client of three nodes over TCP, through kills of the node that serves it. */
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

class Numbers extends StateMachine.Service<Numbers>()("test/Numbers", {
  state: Schema.Array(Schema.Int),
  initial: [],
  commands: { Add: { payload: { next: Schema.Int }, apply: (all, { next }) => ({ state: [...all, next] }) } },
  queries: {
    All: { success: Schema.Array(Schema.Int), read: (all) => all },
    Hundreds: { success: Schema.Int, read: ({ length }) => Math.floor(length / 100) }
  }
}) {}

const total = 200

it.live("shows the answers to live queries once and in order, while each node is restarted", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const members = yield* addresses
    const clients = yield* addresses
    const ids = ["n1", "n2", "n3"] as const
    const start = Effect.fnUntraced(function* (nodeId: (typeof ids)[number]) {
      const scope = yield* Scope.fork(yield* Effect.scope)
      const options = { nodeId, members, directory: join(directory, nodeId), clients: clients[nodeId] }
      yield* Layer.buildWithScope(NodeRaft.layer(Numbers, { ...options, config: LongTimeouts.config }), scope)
      return scope
    })
    const running = new Map(
      yield* Effect.forEach(ids, (id) => Effect.map(start(id), (scope) => [id, scope] as const))
    )

    const endpoints = Object.values(clients)
    const [writer, reader] = yield* Effect.all([
      Layer.build(NodeRaft.layerClient(Numbers, { ...LongTimeouts.client, endpoints })),
      Layer.build(NodeRaft.layerClient(Numbers, { ...LongTimeouts.client, endpoints }))
    ])
    yield* Context.get(writer, Numbers).Add({ next: 0 })
    const following = yield* Context.get(reader, Numbers)
      .All.changes()
      .pipe(
        Stream.takeUntil((all) => all.length === total),
        Stream.runCollect,
        Effect.forkChild
      )
    const followingAnswers = yield* Context.get(reader, Numbers)
      .Hundreds.changes()
      .pipe(
        Stream.takeUntil((hundreds) => hundreds === total / 100),
        Stream.runCollect,
        Effect.forkChild
      )
    const writing = yield* Effect.forEach(
      Array.from({ length: total - 1 }, (_, i) => i + 1),
      (next) => Effect.andThen(Context.get(writer, Numbers).Add({ next }), Effect.sleep(5))
    ).pipe(Effect.forkChild)
    for (const id of ids) {
      yield* Effect.sleep(300)
      yield* Scope.close(running.get(id)!, Exit.void)
      running.set(id, yield* start(id))
    }
    yield* Fiber.join(writing)

    assert.deepStrictEqual(yield* Fiber.join(followingAnswers), [0, 1, 2])
    const answers = yield* Fiber.join(following)
    for (let at = 1; at < answers.length; at++) assert.isAbove(answers[at]!.length, answers[at - 1]!.length)
    assert.deepStrictEqual(
      answers.at(-1),
      Array.from({ length: total }, (_, i) => i)
    )
  }).pipe(Effect.scoped)
)
