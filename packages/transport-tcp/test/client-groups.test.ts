/** Several groups behind one port for clients. */
import type { ConnectFailed, RaftClientService } from "@effect-raft/core/RaftClientTransport"
import { GroupId } from "@effect-raft/core/internal/model/NodeId"
import * as TcpClientServer from "@effect-raft/transport-tcp/TcpClientServer"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import { captureLog } from "./support/Peers.ts"
import { clientService, welcome } from "./support/SilentNode.ts"

const [a, b] = [GroupId.make("a"), GroupId.make("b")]

const serviceOf = (groupId: GroupId): RaftClientService["Service"] => ({
  ...clientService,
  handshake: () => ({ ...welcome, groupId })
})

const connect = Effect.fnUntraced(function* (endpoint: string, groupId: GroupId) {
  const lost = yield* Queue.unbounded<string>()
  const { handshake } = yield* TcpClientTransport.make().connect({
    endpoint,
    clusterName: welcome.clusterName,
    clusterId: null,
    groupId,
    machineName: welcome.machineName,
    handler: { onAnswers: () => undefined, onLost: (detail) => void Queue.offerUnsafe(lost, detail) }
  })
  return { groupId: handshake.groupId, lost }
})

const refusal = (endpoint: string, groupId: GroupId): Effect.Effect<ConnectFailed, unknown> =>
  Effect.flip(Effect.scoped(connect(endpoint, groupId)))

describe("several groups on one listener", () => {
  it.live(
    "clients reach the group that they expect, and the end of one group leaves the other's clients",
    () =>
      Effect.gen(function* () {
        const { address, listener } = yield* TcpClientServer.make({ listen: "127.0.0.1:0" })
        const scope = yield* Scope.make()
        yield* Scope.provide(listener.serve(serviceOf(a)), scope)
        yield* listener.serve(serviceOf(b))
        const [one, other] = [yield* connect(address, a), yield* connect(address, b)]
        assert.deepStrictEqual([one.groupId, other.groupId], [a, b])

        yield* Scope.close(scope, Exit.void)
        yield* Queue.take(one.lost)
        assert.strictEqual(Queue.sizeUnsafe(other.lost), 0)
        yield* connect(address, b)
      })
  )

  it.live("a client of a group that may still open is not refused, and learns the names of the groups", () =>
    Effect.gen(function* () {
      const { layer } = yield* captureLog
      const { address, listener } = yield* Effect.provide(
        TcpClientServer.make({ listen: "127.0.0.1:0" }),
        layer
      )
      yield* listener.serve(serviceOf(a))
      yield* listener.serve(serviceOf(b))
      const error = yield* refusal(address, GroupId.make("c"))
      assert.isFalse(error.isRefusal)
      assert.match(error.message, /the client expects group c, but node n1 serves only a, b/)
    })
  )

  it.live("while a set of groups opens, only a client with another count is refused", () =>
    Effect.gen(function* () {
      const { layer } = yield* captureLog
      const { address, listener } = yield* Effect.provide(
        TcpClientServer.make({ listen: "127.0.0.1:0" }),
        layer
      )
      const [first, second] = [GroupId.make("0-of-2"), GroupId.make("1-of-2")]
      yield* listener.serve(serviceOf(first))
      assert.isFalse((yield* refusal(address, second)).isRefusal)
      assert.isTrue((yield* refusal(address, GroupId.make("1-of-3"))).isRefusal)
      yield* listener.serve(serviceOf(second))
      assert.strictEqual((yield* connect(address, second)).groupId, second)
    })
  )

  it.live("a client that comes before the first group is not refused, so that it tries again", () =>
    Effect.gen(function* () {
      const { layer } = yield* captureLog
      const { address } = yield* Effect.provide(TcpClientServer.make({ listen: "127.0.0.1:0" }), layer)
      assert.isFalse((yield* refusal(address, a)).isRefusal)
    })
  )
})
