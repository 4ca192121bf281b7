/**
 * Tests a remote client against _silent_ nodes, which neither answer nor close or refuse a connection, like a
 * host that has lost power. The client can notice them only by its own timeouts.
 *
 * Nodes and clients are real, and run on virtual time (see `ClientTest.ts`). Each test wraps the client's
 * transport to make some addresses silent.
 */
import { assert } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as Groups from "../../../src/Groups.ts"
import { RaftClientTransport } from "../../../src/RaftClientTransport.ts"
import { GroupId } from "../../../src/Identity.ts"
import { addressOf, clientTest, makeClient } from "../../support/ClientTest.ts"
import { Tally } from "../../support/Tally.ts"

const text = "x"

/** The default of the client's `connectTimeout`. */
const connectTimeoutMillis = 1000

// With a `prefix`, the client knows each node by another address than the one in redirects, as it would
// behind a port mapping. It then cannot tell which of its endpoints leads to the silent leader.
for (const [size, prefix] of [
  [3, "alias-"],
  [5, "alias-"],
  [5, ""]
] as const)
  clientTest(
    `a client finds the new leader when a minority of the ${size} nodes, including the leader, falls silent${prefix === "" ? "" : ", although redirects use other addresses"}`,
    { size },
    (cluster, { clientNetwork }) =>
      Effect.gen(function* () {
        const firstLeader = yield* cluster.awaitLeader()
        const others = cluster.nodeIds.filter((id) => id !== firstLeader)
        const silentAddresses = new Set<string>()
        const transport = RaftClientTransport.of({
          ...clientNetwork.transport,
          connect: Effect.fnUntraced(function* (options) {
            const endpoint = options.endpoint.replace(prefix, "")
            if (silentAddresses.has(endpoint)) return yield* Effect.never
            const { handshake, send } = yield* clientNetwork.transport.connect({ ...options, endpoint })
            // A request to a silent node is dropped, but `send` reports that it was sent.
            return { handshake, send: (request) => silentAddresses.has(endpoint) || send(request) }
          })
        })
        const endpoints = [...others, firstLeader].map((id) => prefix + addressOf(id))
        const { Append } = yield* makeClient(Tally, { endpoints, clusterName: "test" }).pipe(
          Effect.provideService(RaftClientTransport, transport)
        )
        yield* cluster.drive(Append({ text }))

        // Move the leadership to the node behind the client's first endpoint. A redirect leads the client
        // there.
        yield* cluster.drive(cluster.raftNode(firstLeader).transferLeadership({ to: others[0]! }))
        yield* cluster.advance(100)
        yield* cluster.drive(Append({ text }))

        // Silence the largest possible minority: that leader and, of five nodes, the next endpoint too.
        for (const id of others.slice(0, others.length / 2)) {
          silentAddresses.add(addressOf(id))
          cluster.network.isolate(id)
        }
        // This call gets no answer, which makes the client ask the other nodes for a new leader.
        yield* Effect.forkChild(Append({ text }))
        yield* cluster.advance("2 seconds")
        yield* cluster.drive(Append({ text }), { within: 100 })
      })
  )

/**
 * A sharded service with two groups. Its client connects to group 1 only after a node of group 0 has
 * confirmed the number of groups (see `GroupCountCheck.ts`).
 */
class Tallies extends Groups.Service<Tallies>()("test/Tallies", { machine: Tally, count: 2 }) {}

clientTest(
  "each silent node of group 0 delays the first call to another group by one connect timeout",
  { size: 1 },
  (cluster, { clientNetwork }) =>
    Effect.gen(function* () {
      const endpoint = addressOf(yield* cluster.awaitLeader())
      const silent = { dials: 0, closed: 0 }
      // The one real node plays both groups, so the group in each dial is replaced by the node's own.
      const transport = RaftClientTransport.of({
        ...clientNetwork.transport,
        connect: Effect.fnUntraced(function* (options) {
          if (options.endpoint === endpoint)
            return yield* clientNetwork.transport.connect({ ...options, groupId: GroupId.make("default") })
          silent.dials += 1
          yield* Effect.addFinalizer(() =>
            Effect.sync(() => {
              silent.closed += 1
            })
          )
          return yield* Effect.never
        })
      })
      const endpoints = (group: number) => (group === 0 ? ["silent-1", "silent-2", endpoint] : [endpoint])
      const appendToGroup1 = Tallies.use(({ all }) => all[1]!.Append({ text })).pipe(
        // Check this while the client is still open, because closing it would end the two dials anyway.
        Effect.tap(() => Effect.sync(() => assert.deepStrictEqual(silent, { dials: 2, closed: 2 }))),
        Effect.provide(Tallies.layerClient({ endpoints, clusterName: "test" })),
        Effect.provideService(RaftClientTransport, transport)
      )
      const beganMillis = yield* Clock.currentTimeMillis
      assert.strictEqual(yield* cluster.drive(appendToGroup1, { within: 2 * connectTimeoutMillis + 100 }), 1)
      assert.isAtLeast((yield* Clock.currentTimeMillis) - beganMillis, 2 * connectTimeoutMillis)
    })
)

clientTest(
  "closing a client ends its pending handshakes without waiting for a timeout",
  { size: 1 },
  (cluster, { clientNetwork }) =>
    Effect.gen(function* () {
      let pendingHandshakes = 0
      const connect = () =>
        Effect.acquireRelease(
          Effect.sync(() => {
            pendingHandshakes += 1
          }),
          () =>
            Effect.sync(() => {
              pendingHandshakes -= 1
            })
        ).pipe(Effect.andThen(Effect.never))
      const user = yield* makeClient(Tally, { endpoints: ["silent-1", "silent-2"] }).pipe(
        Effect.flatMap(({ Append, Count }) =>
          Effect.race(Append({ text }), Stream.runDrain(Count.changes()))
        ),
        Effect.scoped,
        Effect.provideService(RaftClientTransport, { ...clientNetwork.transport, connect }),
        Effect.forkChild
      )
      // After one connect timeout the client also dials the second endpoint, and lets the first handshake
      // continue. Calls and subscriptions dial separately, which makes two handshakes for each endpoint.
      yield* cluster.advance(1.5 * connectTimeoutMillis)
      assert.strictEqual(pendingHandshakes, 4)
      // Nothing advances the clock here, so the test would hang if closing waited for a timer.
      yield* Fiber.interrupt(user)
      assert.strictEqual(pendingHandshakes, 0)
    })
)
