/** Which group a port for clients serves, and when. */
import type { ConnectFailed, RaftClientService } from "@effect-raft/core/unstable"
import { GroupId } from "@effect-raft/core/internal/raft/model/NodeId"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import { captureLog } from "../support/Peers.ts"
import { clientService, machineName, welcome } from "../support/SilentNode.ts"
import { makePlainTransport, makeServer } from "../support/ClientLayers.ts"

const [a, b] = [GroupId.make("a"), GroupId.make("b")]

const serviceOf = (groupId: GroupId): RaftClientService["Service"] => ({
  ...clientService,
  handshake: () => ({ ...welcome, groupId })
})

const connect = Effect.fnUntraced(function* (endpoint: string, groupId: GroupId) {
  const lost = yield* Queue.unbounded<string>()
  const { handshake } = yield* (yield* Effect.orDie(makePlainTransport())).connect({
    endpoint,
    clusterName: welcome.clusterName,
    clusterId: null,
    groupId,
    machineName,
    handler: { onAnswers: () => undefined, onLost: (detail) => void Queue.offerUnsafe(lost, detail) }
  })
  return { groupId: handshake.groupId, lost }
})

const refusal = (endpoint: string, groupId: GroupId): Effect.Effect<ConnectFailed, unknown> =>
  Effect.flip(Effect.scoped(connect(endpoint, groupId)))

it.live("a client of another group is refused, and learns the node's group", () =>
  Effect.gen(function* () {
    const { layer } = yield* captureLog
    const { address, listener } = yield* Effect.provide(makeServer({ listen: "127.0.0.1:0" }), layer)
    yield* listener.serve(serviceOf(a))
    const error = yield* refusal(address, b)
    assert.isTrue(error.isRefusal)
    assert.include(error.message, "the client expects group b, but node n1 belongs to group a")
  })
)

it.live("a client that comes before the node is open, or after it has stopped, may try again", () =>
  Effect.gen(function* () {
    const { layer } = yield* captureLog
    const { address, listener } = yield* Effect.provide(makeServer({ listen: "127.0.0.1:0" }), layer)
    assert.isFalse((yield* refusal(address, a)).isRefusal)
    const scope = yield* Scope.make()
    yield* Scope.provide(listener.serve(serviceOf(a)), scope)
    const { lost } = yield* connect(address, a)
    yield* Scope.close(scope, Exit.void)
    yield* Queue.take(lost)
    assert.isFalse((yield* refusal(address, a)).isRefusal)
  })
)
