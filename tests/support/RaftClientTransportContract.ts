/**
 * The requirements for every `RaftClientTransport` and its listener, as named effects for any test runner. A
 * case waits for events, never for a fixed time.
 *
 * ```ts
 * for (const { name, run } of RaftClientTransportContract.cases(mySite)) it.live(name, () => run)
 * ```
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import type { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import { NotLeader, OutcomeUnknown, Overloaded } from "@effect-raft/core/RaftError"
import { ClusterId, ClusterName, GroupId, NodeId } from "@effect-raft/core/Identity"
import {
  type AcceptedConnection,
  type ClientAnswer,
  type ClientRequest,
  type ConnectFailed,
  type ConnectOptions,
  type RaftClientService,
  type ServerHandshake,
  defaultGroup
} from "@effect-raft/core/unstable"
import { type Case, ContractViolation } from "@effect-raft/testing/Contract"

/** A transport, and a listener that it reaches. */
export interface Site {
  readonly transport: RaftClientTransport["Service"]
  /** Opens a listener for clients until the scope closes. Succeeds with its address. */
  readonly listen: (clientService: RaftClientService["Service"]) => Effect.Effect<string, never, Scope.Scope>
  /** An address without a listener. */
  readonly nowhere: string
}

/** All cases, each with its own site. */
export const cases = (site: Effect.Effect<Site, never, Scope.Scope>): ReadonlyArray<Case<ConnectFailed>> =>
  requirements.map(({ name, test }) => ({ name, run: site.pipe(Effect.flatMap(test), Effect.scoped) }))

// --- both ends ----------------------------------------------------------------------------------------

const welcome: ServerHandshake = {
  clusterName: ClusterName.make("contract"),
  clusterId: ClusterId.make("c".repeat(32)),
  groupId: defaultGroup,
  machineNames: ["contract/First", "contract/Machine"],
  nodeId: NodeId.make("n1"),
  maxClientRequests: 1000,
  maxCommandBytes: 4 * 1024 * 1024,
  leaderAt: "127.0.0.1:7202"
}

/** A node that queues requests and answers when the test wants it. */
interface TestNode {
  readonly address: string
  readonly request: Effect.Effect<ClientRequest>
  readonly answer: (answer: ClientAnswer) => void
  /** Waits until a connection has ended. */
  readonly ended: Effect.Effect<void>
  readonly acceptedCount: () => number
  readonly close: Effect.Effect<void>
}

const openNode = Effect.fnUntraced(function* (site: Site) {
  const requests = yield* Queue.unbounded<ClientRequest>()
  const endings = yield* Queue.unbounded<void>()
  const answerers: Array<(answer: ClientAnswer) => void> = []
  const scope = yield* Scope.fork(yield* Effect.scope)
  const accept: RaftClientService["Service"]["accept"] = ({ answer, machineName }) => {
    if (machineName !== "contract/Machine")
      throw new Error(`the listener has asked for ${machineName}, but the client for contract/Machine`)
    answerers.push(answer)
    const accepted: AcceptedConnection = {
      take: (batch) => void Queue.offerAllUnsafe(requests, batch),
      resume: () => undefined,
      end: () => void Queue.offerUnsafe(endings, undefined)
    }
    return accepted
  }
  const node: TestNode = {
    address: yield* Scope.provide(site.listen({ handshake: () => welcome, accept }), scope),
    request: Queue.take(requests),
    answer: (answer) => answerers.at(-1)?.(answer),
    ended: Queue.take(endings),
    acceptedCount: () => answerers.length,
    close: Scope.close(scope, Exit.void)
  }
  return node
})

const connect = Effect.fnUntraced(function* (
  site: Site,
  address: string,
  options: Partial<ConnectOptions> = {}
) {
  const answers = yield* Queue.unbounded<ClientAnswer>()
  const losses = yield* Queue.unbounded<{ readonly isEvicted: boolean }>()
  const scope = yield* Scope.fork(yield* Effect.scope)
  const connecting = site.transport.connect({
    endpoint: address,
    clusterName: welcome.clusterName,
    clusterId: null,
    groupId: welcome.groupId,
    machineName: "contract/Machine",
    handler: {
      onAnswers: (batch) => void Queue.offerAllUnsafe(answers, batch),
      onLost: (_, loss) => void Queue.offerUnsafe(losses, { isEvicted: loss?.isEvicted === true })
    },
    ...options
  })
  const connection = yield* Scope.provide(connecting, scope)
  return {
    ...connection,
    answer: Queue.take(answers),
    lost: Queue.take(losses),
    losses: () => Queue.sizeUnsafe(losses),
    close: Scope.close(scope, Exit.void)
  }
})

const expect = (holds: boolean, detail: string) =>
  holds ? Effect.void : Effect.fail(new ContractViolation({ detail }))

const expectSame = (found: unknown, wanted: unknown) => {
  const [foundText, wantedText] = [show(found), show(wanted)]
  return expect(foundText === wantedText, `${foundText} instead of ${wantedText}`)
}

const show = (value: unknown): string =>
  JSON.stringify(value, (_key, part: unknown) =>
    part instanceof Uint8Array ? { bytes: part.byteLength, sum: sumOf(part) } : part
  )

const sumOf = (bytes: Uint8Array): number => {
  let sum = 7
  for (let at = 0; at < bytes.length; at++) sum = (Math.imul(sum, 31) + bytes[at]!) | 0
  return sum
}

const bytes = (length: number, seed: number): Uint8Array => {
  const made = new Uint8Array(length)
  for (let at = 0; at < length; at++) made[at] = at * 7 + seed
  return made
}

const propose = (id: number, length = 8): ClientRequest => ({
  _tag: "Propose",
  id,
  command: bytes(length, id)
})

const done = (id: number, length = 8): ClientAnswer => ({ _tag: "Done", id, bytes: bytes(length, id) })

/** Enough time to write what was sent, but not for the other end to read it. */
const aMicrotask = Effect.promise(() => Promise.resolve())

// --- requirements --------------------------------------------------------------------------------------

interface Requirement {
  readonly name: string
  readonly test: (site: Site) => Effect.Effect<void, ContractViolation | ConnectFailed, Scope.Scope>
}

const requirements: ReadonlyArray<Requirement> = [
  {
    name: "the client receives the node's handshake",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const connection = yield* connect(site, node.address)
      yield* expectSame(connection.handshake, welcome)
    })
  },
  {
    name: "requests and answers of every kind arrive unchanged",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const connection = yield* connect(site, node.address)
      const requests: ReadonlyArray<ClientRequest> = [
        propose(1),
        propose(2, 0),
        { _tag: "Query", id: 3, consistency: "linearizable", query: bytes(5, 3) },
        { _tag: "Query", id: 4, consistency: "stale", query: bytes(0, 4) },
        { _tag: "OpenSession", id: 5 },
        { _tag: "Session", id: 0xffffffff, record: bytes(70, 6) },
        { _tag: "AwaitLeader", id: 6, otherThan: NodeId.make("n2") },
        { _tag: "Subscribe", id: 5, creditBytes: 0xffffffff, request: bytes(9, 7) },
        { _tag: "Credit", id: 5, creditBytes: 1 },
        { _tag: "Update", id: 5, request: bytes(9, 8) },
        { _tag: "Cancel", id: 5 },
        { _tag: "Abandon", id: 1 }
      ]
      for (const request of requests) connection.send(request)
      for (const request of requests) yield* expectSame(yield* node.request, request)
      const answers: ReadonlyArray<ClientAnswer> = [
        done(1),
        done(2, 0),
        {
          _tag: "Failed",
          id: 3,
          reason: new NotLeader({ leader: NodeId.make("n2") }),
          leaderAt: "127.0.0.1:7202"
        },
        { _tag: "Failed", id: 4, reason: new Overloaded({ bound: "x", limit: 3 }), leaderAt: null },
        { _tag: "Failed", id: 5, reason: new OutcomeUnknown({ detail: "é" }), leaderAt: null },
        { _tag: "Item", id: 5, bytes: bytes(11, 8) },
        { _tag: "Item", id: 5, bytes: bytes(0, 8) },
        { _tag: "End", id: 5, reason: new Overloaded({ bound: "x", limit: 3 }) }
      ]
      for (const answer of answers) node.answer(answer)
      for (const answer of answers) yield* expectSame(yield* connection.answer, answer)
    })
  },
  {
    name: "thousands of requests and answers arrive completely and in order",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const connection = yield* connect(site, node.address)
      const sizeOf = (id: number) => (id * 7919) % 3000
      for (let id = 0; id < 1000; id++) connection.send(propose(id, sizeOf(id)))
      for (let id = 0; id < 1000; id++) {
        yield* expectSame(yield* node.request, propose(id, sizeOf(id)))
        node.answer(done(id, sizeOf(id)))
      }
      for (let id = 0; id < 1000; id++) yield* expectSame(yield* connection.answer, done(id, sizeOf(id)))
    })
  },
  {
    name: "a request and an answer of two megabytes arrive, and small ones after them",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const connection = yield* connect(site, node.address)
      const large = 2 * 1024 * 1024
      connection.send(propose(1, large))
      connection.send(propose(2))
      yield* expectSame(yield* node.request, propose(1, large))
      yield* expectSame(yield* node.request, propose(2))
      node.answer(done(1, large))
      node.answer(done(2))
      yield* expectSame(yield* connection.answer, done(1, large))
      yield* expectSame(yield* connection.answer, done(2))
    })
  },
  {
    name: "more data than the buffers hold arrives unchanged, even if it is read later",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const connection = yield* connect(site, node.address)
      const length = 200_000
      for (let id = 0; id < 60; id++) {
        connection.send(propose(id, length))
        yield* aMicrotask
      }
      for (let id = 0; id < 60; id++) yield* expectSame(yield* node.request, propose(id, length))
      for (let id = 0; id < 60; id++) {
        node.answer(done(id, length))
        yield* aMicrotask
      }
      for (let id = 0; id < 60; id++) yield* expectSame(yield* connection.answer, done(id, length))
    })
  },
  {
    name: "a client of another cluster, group or state machine is refused with a reason",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const foreign = [
        { options: { clusterName: ClusterName.make("other") }, named: "other" },
        { options: { groupId: GroupId.make("other") }, named: "other" },
        { options: { machineName: "other" }, named: "other" },
        { options: { clusterId: ClusterId.make("d".repeat(32)) }, named: "dddddddd" }
      ]
      for (const { named, options } of foreign) {
        const error = yield* Effect.flip(Effect.scoped(connect(site, node.address, options))).pipe(
          Effect.mapError(
            () => new ContractViolation({ detail: "a client of another cluster was connected" })
          )
        )
        yield* expect(error.isRefusal, `the refusal is not marked as one: ${error.message}`)
        yield* expect(
          error.detail.includes(named),
          `the refusal does not name what the client expects: ${error.message}`
        )
      }
      yield* expect(node.acceptedCount() === 0, "a client of another cluster was accepted")
    })
  },
  {
    name: "connecting to an address without a listener fails, but not as a refusal",
    test: Effect.fnUntraced(function* (site) {
      const error = yield* Effect.flip(Effect.scoped(connect(site, site.nowhere))).pipe(
        Effect.mapError(
          () => new ContractViolation({ detail: "a connection to an address without a listener" })
        )
      )
      yield* expect(!error.isRefusal && error.endpoint === site.nowhere, error.message)
    })
  },
  {
    name: "a client that closes ends its connection and receives nothing more",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const connection = yield* connect(site, node.address)
      connection.send(propose(1))
      yield* node.request
      yield* connection.close
      yield* node.ended
      node.answer(done(1))
      yield* expect(!connection.send(propose(2)), "a closed connection accepted a request")
      yield* expect(
        connection.losses() === 0,
        "a client was notified of a loss after it had closed the connection itself"
      )
    })
  },
  {
    name: "a node that closes before it has answered is reported once, and not as an eviction",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const connection = yield* connect(site, node.address)
      connection.send(propose(1))
      yield* node.request
      yield* node.close
      yield* expect(!(yield* connection.lost).isEvicted, "the client may repeat a command that the node took")
      yield* node.ended
      yield* expect(!connection.send(propose(2)), "a lost connection accepted a request")
      yield* expect(connection.losses() === 0, "the loss was reported twice")
    })
  },
  {
    name: "a node that closes delivers its last answers, and then evicts its clients",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const [idle, busy] = [yield* connect(site, node.address), yield* connect(site, node.address)]
      busy.send(propose(1))
      yield* node.request
      node.answer(done(1, 100_000))
      yield* node.close
      yield* expectSame(yield* busy.answer, done(1, 100_000))
      for (const { lost } of [idle, busy]) yield* expect((yield* lost).isEvicted, "a client was not evicted")
    })
  },
  {
    name: "two clients do not receive each other's answers",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const one = yield* connect(site, node.address)
      const other = yield* connect(site, node.address)
      one.send(propose(1))
      yield* node.request
      // The test node answers the client that connected last.
      node.answer(done(7))
      yield* expectSame(yield* other.answer, done(7))
      other.send(propose(2))
      yield* expectSame(yield* node.request, propose(2))
      yield* expect(one.losses() === 0, "a connection was lost")
    })
  }
]
