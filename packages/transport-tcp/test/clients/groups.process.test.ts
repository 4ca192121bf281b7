/**
 * A listener for clients serves the node of one Raft group, and only while that node runs. This file tests
 * what other clients are told. The listener, the transports and the sockets are real, and the node is fake.
 *
 * A failure to connect is a _refusal_ (`isRefusal`) if trying again would not help.
 */
import type { ConnectFailed, RaftClientService } from "@effect-raft/core/unstable"
import { GroupId } from "@effect-raft/core/internal/raft/model/NodeId"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import { captureLog } from "../support/Peers.ts"
import { clientService, machineName, nodeHandshake } from "../support/SilentNode.ts"
import { makePlainTransport, makeServer } from "../support/ClientLayers.ts"

const groupA = GroupId.make("a")
const groupB = GroupId.make("b")

/** A fake node "n1" of this group, which accepts clients and answers no request. */
const nodeOfGroup = (groupId: GroupId): RaftClientService["Service"] => ({
  ...clientService,
  handshake: () => ({ ...nodeHandshake, groupId })
})

/** Opens a listener that serves no node yet. Its warnings are captured, so that they are not printed. */
const openListener = Effect.gen(function* () {
  const { layer } = yield* captureLog
  return yield* Effect.provide(makeServer({ listen: "127.0.0.1:0" }), layer)
})

/** Connects a client that expects this group. The queue `lost` gets the reason when its connection ends. */
const connect = Effect.fnUntraced(function* (endpoint: string, groupId: GroupId) {
  const lost = yield* Queue.unbounded<string>()
  const transport = yield* Effect.orDie(makePlainTransport())
  yield* transport.connect({
    endpoint,
    clusterName: nodeHandshake.clusterName,
    clusterId: null,
    groupId,
    machineName,
    handler: {
      onAnswers: () => undefined,
      onLost: (detail) => {
        Queue.offerUnsafe(lost, detail)
      }
    }
  })
  return { lost }
})

/** Tries to connect, and returns the error with which that must fail. */
const connectError = (endpoint: string, groupId: GroupId): Effect.Effect<ConnectFailed, unknown> =>
  Effect.flip(Effect.scoped(connect(endpoint, groupId)))

it.live("a client of another group is refused, and learns the node's group", () =>
  Effect.gen(function* () {
    const { address, listener } = yield* openListener
    yield* listener.serve(nodeOfGroup(groupA))
    const error = yield* connectError(address, groupB)
    assert.isTrue(error.isRefusal)
    assert.include(error.message, "the client expects group b, but node n1 belongs to group a")
  })
)

it.live("a client that connects before the node has started, or after it has stopped, may try again", () =>
  Effect.gen(function* () {
    const { address, listener } = yield* openListener
    const beforeStart = yield* connectError(address, groupA)
    assert.isFalse(beforeStart.isRefusal)

    // The node starts and accepts a client. Then it stops, which ends that client's connection.
    const nodeScope = yield* Scope.make()
    yield* Scope.provide(listener.serve(nodeOfGroup(groupA)), nodeScope)
    const { lost } = yield* connect(address, groupA)
    yield* Scope.close(nodeScope, Exit.void)
    yield* Queue.take(lost)

    const afterStop = yield* connectError(address, groupA)
    assert.isFalse(afterStop.isRefusal)
  })
)
