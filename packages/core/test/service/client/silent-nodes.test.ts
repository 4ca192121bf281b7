/** Nodes that keep their connections open, but do not answer. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as Groups from "../../../src/Groups.ts"
import { RaftClientTransport } from "../../../src/RaftClientTransport.ts"
import { GroupId } from "../../../src/Identity.ts"
import { addressOf, clientTest, makeClient } from "../../support/ClientTest.ts"
import { Tally } from "../../support/Tally.ts"

const text = "x"

for (const [size, prefix] of [
  [3, "alias-"],
  [5, "alias-"],
  [5, ""]
] as const)
  clientTest(
    `a client leaves a silent minority of ${size}${prefix && ", if redirects use other addresses"}`,
    { size },
    (cluster, { clientNetwork }) =>
      Effect.gen(function* () {
        const first = yield* cluster.awaitLeader()
        const others = cluster.nodeIds.filter((id) => id !== first)
        const silent = new Set<string>()
        const transport = RaftClientTransport.of({
          ...clientNetwork.transport,
          connect: Effect.fnUntraced(function* (options) {
            const endpoint = options.endpoint.replace(prefix, "")
            if (silent.has(endpoint)) return yield* Effect.never
            const { handshake, send } = yield* clientNetwork.transport.connect({ ...options, endpoint })
            return { handshake, send: (request) => silent.has(endpoint) || send(request) }
          })
        })
        const endpoints = [...others, first].map((id) => prefix + addressOf(id))
        const { Append } = yield* makeClient(Tally, { endpoints, clusterName: "test" }).pipe(
          Effect.provideService(RaftClientTransport, transport)
        )
        yield* cluster.drive(Append({ text }))
        // A redirect leads the client to the node of its first endpoint.
        yield* cluster.drive(cluster.raftNode(first).transferLeadership({ to: others[0]! }))
        yield* cluster.advance(100)
        yield* cluster.drive(Append({ text }))

        for (const id of others.slice(0, others.length / 2)) {
          silent.add(addressOf(id))
          cluster.network.isolate(id)
        }
        yield* Effect.forkChild(Append({ text }))
        yield* cluster.advance("2 seconds")
        yield* cluster.drive(Append({ text }), { within: 100 })
      })
  )

class Tallies extends Groups.Service<Tallies>()("test/Tallies", { machine: Tally, count: 2 }) {}

clientTest(
  "each silent node of group 0 delays the other groups by one connect timeout",
  { size: 1 },
  (cluster, { clientNetwork }) =>
    Effect.gen(function* () {
      const endpoint = addressOf(yield* cluster.awaitLeader())
      const silent = { dials: 0, closed: 0 }
      // One node plays both groups.
      const transport = RaftClientTransport.of({
        ...clientNetwork.transport,
        connect: Effect.fnUntraced(function* (options) {
          if (options.endpoint === endpoint)
            return yield* clientNetwork.transport.connect({ ...options, groupId: GroupId.make("default") })
          silent.dials++
          yield* Effect.addFinalizer(() => Effect.sync(() => silent.closed++))
          return yield* Effect.never
        })
      })
      const endpoints = (index: number) => (index === 0 ? ["silent-1", "silent-2", endpoint] : [endpoint])
      const append = Tallies.use(({ all }) => all[1]!.Append({ text })).pipe(
        Effect.tap(() => Effect.sync(() => assert.deepStrictEqual(silent, { dials: 2, closed: 2 }))),
        Effect.provide(Tallies.layerClient({ endpoints, clusterName: "test" })),
        Effect.provideService(RaftClientTransport, transport)
      )
      assert.strictEqual(yield* cluster.drive(append, { within: 2100 }), 1)
    })
)

clientTest(
  "closing a client ends its handshakes, while the clock stands still",
  { size: 1 },
  (cluster, { clientNetwork }) =>
    Effect.gen(function* () {
      let handshakes = 0
      const connect = () =>
        Effect.acquireRelease(
          Effect.sync(() => handshakes++),
          () => Effect.sync(() => handshakes--)
        ).pipe(Effect.andThen(Effect.never))
      const user = yield* makeClient(Tally, { endpoints: ["silent-1", "silent-2"] }).pipe(
        Effect.flatMap(({ Append, Count }) =>
          Effect.race(Append({ text }), Stream.runDrain(Count.changes()))
        ),
        Effect.scoped,
        Effect.provideService(RaftClientTransport, { ...clientNetwork.transport, connect }),
        Effect.forkChild
      )
      yield* cluster.advance(1500)
      assert.strictEqual(handshakes, 4)
      yield* Fiber.interrupt(user)
      assert.strictEqual(handshakes, 0)
    })
)
