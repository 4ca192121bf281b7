/** A process that runs several groups of one state machine. */
import { Groups, StateMachine } from "@effect-raft/core"
import { Admin, NodeHttp, NodeRaft } from "@effect-raft/node"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import { addresses, temporaryDirectory } from "./support/Places.ts"

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
}) {}

class Two extends Groups.Service<Two>()("test/Two", { machine: Counter, count: 2 }) {}
class Four extends Groups.Service<Four>()("test/Four", { machine: Counter, count: 4 }) {}

const totals = Two.use(({ all }) => Effect.forEach(all, ({ state }) => state()))

const config = { electionTimeout: "100 millis", heartbeatInterval: "20 millis" } as const

const start = Effect.gen(function* () {
  const { n1: listen, n2: clients } = yield* addresses
  const services = NodeRaft.layerServices({ listen, clients, directory: yield* temporaryDirectory })
  const node = yield* Layer.build(
    Layer.provide(Two.layer({ nodeId: "n1", members: { n1: listen }, config }), services)
  )
  return { node, endpoints: [clients] }
})

it.live("a client sends each command to the group of its key", () =>
  Effect.gen(function* () {
    const { endpoints, node } = yield* start
    yield* Two.use(({ forKey }) =>
      Effect.forEach(["a", "a", "123456789"], (key) => forKey(key).Increment())
    ).pipe(Effect.provide(NodeRaft.layerClient(Two, { endpoints })))
    assert.deepStrictEqual(yield* Effect.provideContext(totals, node), [1, 2])
  })
)

it.live("a client with another number of groups is refused without retries, and changes nothing", () =>
  Effect.gen(function* () {
    const { endpoints, node } = yield* start
    const errors = yield* Four.use(({ all }) =>
      Effect.forEach(all, (counter) => Effect.flip(counter.Increment()))
    ).pipe(Effect.provide(NodeRaft.layerClient(Four, { endpoints: () => endpoints })))
    for (const { message, outcome, reason } of errors) {
      assert.deepInclude(reason, { _tag: "Unreachable", waitedMillis: 0 })
      assert.strictEqual(outcome, "none")
      assert.include(
        message,
        "expects 4 groups, but the cluster of node n1 has 2. Set the client's count to 2"
      )
    }
    assert.deepStrictEqual(yield* Effect.provideContext(totals, node), [0, 0])
  })
)

it.live("a group that a raised count has added is not used, although it runs on an empty directory", () =>
  Effect.gen(function* () {
    const { endpoints } = yield* start
    const { n1: listen, n2: clients } = yield* addresses
    const directory = yield* temporaryDirectory
    yield* Layer.build(
      NodeRaft.layer(Counter, {
        nodeId: "n1",
        groupId: "3-of-4",
        members: { n1: listen },
        clients,
        directory,
        config
      })
    )
    const { message, outcome } = yield* Four.use(({ all }) => Effect.flip(all[3]!.state())).pipe(
      Effect.provide(
        NodeRaft.layerClient(Four, { endpoints: (index) => (index === 3 ? [clients] : endpoints) })
      )
    )
    assert.strictEqual(outcome, "none")
    assert.include(message, "expects 4 groups, but the cluster of node n1 has 2")
  })
)

it.live("an operator who names a group at any node reaches its leader, and sees which members are down", () =>
  Effect.gen(function* () {
    const [{ n1, n2 }, http] = [yield* addresses, yield* addresses]
    const members = { n1, n2 }
    const scopes = { n1: yield* Effect.scope, n2: yield* Effect.flatMap(Effect.scope, Scope.fork) }
    for (const nodeId of ["n1", "n2"] as const) {
      const attributes = { groupsHttp: `http://${http[nodeId]}` }
      yield* NodeHttp.layerGroups(Two.Nodes, { listen: http[nodeId] }).pipe(
        Layer.provide(Two.layer({ nodeId, members, attributes, config })),
        Layer.provide(
          NodeRaft.layerServices({ listen: members[nodeId], directory: yield* temporaryDirectory })
        ),
        Layer.buildWithScope(scopes[nodeId])
      )
    }
    const urlAt = (address: string) => `http://${address}/groups/1-of-2`
    for (const address of [http.n1, http.n2]) {
      const admin = yield* Admin.make({ endpoints: [urlAt(address)] })
      // The leader may step down between being found and being asked.
      const status = yield* Effect.repeat(Effect.delay(admin.status, 10), {
        until: ({ role }) => role === "Leader"
      })
      assert.deepInclude(status, { groupId: "1-of-2", role: "Leader" })
      assert.deepStrictEqual(
        status.members.map((member) => member.http),
        [urlAt(http.n1), urlAt(http.n2)]
      )
    }
    const down = Effect.map(Admin.overviewOf([urlAt(http.n1)], "10 seconds"), ({ groups }) => groups[0]!.down)
    assert.deepStrictEqual(yield* down, [])
    yield* Scope.close(scopes.n2, Exit.void)
    assert.deepStrictEqual(yield* down, ["n2"])
  }).pipe(Effect.provide(FetchHttpClient.layer))
)
