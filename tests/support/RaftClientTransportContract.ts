/**
 * The tests that every `RaftClientTransport` and its listener must pass. The in-memory transport and the TCP
 * transport both run them:
 *
 * ```ts
 * for (const { name, run } of RaftClientTransportContract.cases(mySite)) it.live(name, () => run)
 * ```
 *
 * Only the transport is real. The test itself plays the client at one end and the node at the other, so no
 * Raft is involved, and the bytes in the messages have no meaning.
 *
 * A node _evicts_ a client if it closes the connection with the promise that the unanswered requests have had
 * no effect, so that the client may send them again.
 *
 * A case waits for events, never for a fixed time. If a message is lost, the case therefore runs into the
 * test runner's timeout. A wrong message fails it with a `ContractViolation`.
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

/** What a case needs from the transport under test: its client side, and a way to open listeners for it. */
export interface TransportUnderTest {
  readonly transport: RaftClientTransport["Service"]
  /** Opens a listener for clients until the scope closes. Succeeds with its address. */
  readonly listen: (clientService: RaftClientService["Service"]) => Effect.Effect<string, never, Scope.Scope>
  /** An address without a listener. */
  readonly nowhere: string
}

/** All cases. Each of them runs the effect `site` anew. */
export const cases = (
  site: Effect.Effect<TransportUnderTest, never, Scope.Scope>
): ReadonlyArray<Case<ConnectFailed>> =>
  requirements.map(({ name, test }) => ({ name, run: site.pipe(Effect.flatMap(test), Effect.scoped) }))

// --- the node and the client ---------------------------------------------------------------------------

/** The state machine that clients ask for. */
const wantedMachine = "contract/Machine"

/**
 * The handshake of every test node. `wantedMachine` is not its first state machine, so a listener that
 * ignores the client's choice and takes the first one is caught.
 */
const nodeHandshake: ServerHandshake = {
  clusterName: ClusterName.make("contract"),
  clusterId: ClusterId.make("c".repeat(32)),
  groupId: defaultGroup,
  machineNames: ["contract/First", wantedMachine],
  nodeId: NodeId.make("n1"),
  maxClientRequests: 1000,
  maxCommandBytes: 4 * 1024 * 1024,
  leaderAt: "127.0.0.1:7202"
}

/** A fake node behind a real listener. It queues the requests, and answers only when the test says so. */
interface TestNode {
  readonly address: string
  /** Waits for the next request, from any client. */
  readonly nextRequest: Effect.Effect<ClientRequest>
  /** Sends an answer to the client that has connected last. */
  readonly answer: (answer: ClientAnswer) => void
  /** Waits until the listener reports the end of a connection. */
  readonly nextConnectionEnd: Effect.Effect<void>
  /** How many connections the listener has passed to the node. */
  readonly acceptedCount: () => number
  /** Closes the listener, as a node does when it stops. */
  readonly close: Effect.Effect<void>
}

const openNode = Effect.fnUntraced(function* (site: TransportUnderTest) {
  const requests = yield* Queue.unbounded<ClientRequest>()
  const connectionEnds = yield* Queue.unbounded<void>()
  /** For each accepted connection, the function that sends an answer on it. */
  const answerers: Array<(answer: ClientAnswer) => void> = []
  const scope = yield* Scope.fork(yield* Effect.scope)
  const accept: RaftClientService["Service"]["accept"] = ({ answer, machineName }) => {
    if (machineName !== wantedMachine)
      throw new Error(`the listener has asked for ${machineName}, but the client for ${wantedMachine}`)
    answerers.push(answer)
    const accepted: AcceptedConnection = {
      take: (batch) => {
        Queue.offerAllUnsafe(requests, batch)
      },
      resume: () => undefined,
      end: () => {
        Queue.offerUnsafe(connectionEnds, undefined)
      }
    }
    return accepted
  }
  const node: TestNode = {
    address: yield* Scope.provide(site.listen({ handshake: () => nodeHandshake, accept }), scope),
    nextRequest: Queue.take(requests),
    answer: (answer) => answerers.at(-1)?.(answer),
    nextConnectionEnd: Queue.take(connectionEnds),
    acceptedCount: () => answerers.length,
    close: Scope.close(scope, Exit.void)
  }
  return node
})

/**
 * Connects a client that queues whatever the transport reports to it. Unless `options` say otherwise, it
 * expects the cluster, group and state machine that a test node has.
 */
const connect = Effect.fnUntraced(function* (
  site: TransportUnderTest,
  address: string,
  options: Partial<ConnectOptions> = {}
) {
  const answers = yield* Queue.unbounded<ClientAnswer>()
  const losses = yield* Queue.unbounded<{ readonly isEvicted: boolean }>()
  const scope = yield* Scope.fork(yield* Effect.scope)
  const connecting = site.transport.connect({
    endpoint: address,
    clusterName: nodeHandshake.clusterName,
    clusterId: null,
    groupId: nodeHandshake.groupId,
    machineName: wantedMachine,
    handler: {
      onAnswers: (batch) => {
        Queue.offerAllUnsafe(answers, batch)
      },
      onLost: (_, loss) => {
        Queue.offerUnsafe(losses, { isEvicted: loss?.isEvicted === true })
      }
    },
    ...options
  })
  const connection = yield* Scope.provide(connecting, scope)
  return {
    ...connection,
    nextAnswer: Queue.take(answers),
    /** How many answers have arrived that `nextAnswer` has not taken. */
    unreadAnswers: () => Queue.sizeUnsafe(answers),
    /** Waits until the transport reports that the connection is lost. */
    nextLoss: Queue.take(losses),
    /** How many reports of a loss have arrived that `nextLoss` has not taken. */
    unreadLosses: () => Queue.sizeUnsafe(losses),
    close: Scope.close(scope, Exit.void)
  }
})

/** Returns the error of an attempt to connect. If the attempt succeeds, the case fails with `detail`. */
const expectConnectFailed = (attempt: ReturnType<typeof connect>, detail: string) =>
  Effect.flip(Effect.scoped(attempt)).pipe(Effect.mapError(() => new ContractViolation({ detail })))

// --- messages and assertions ---------------------------------------------------------------------------

/** Fails the case with `detail` unless the condition holds. */
const expect = (holds: boolean, detail: string) =>
  holds ? Effect.void : Effect.fail(new ContractViolation({ detail }))

const expectSame = (found: unknown, wanted: unknown) => {
  const foundText = show(found)
  const wantedText = show(wanted)
  return expect(foundText === wantedText, `${foundText} instead of ${wantedText}`)
}

/** A message as JSON. Byte arrays may have megabytes, so each appears only as its length and checksum. */
const show = (value: unknown): string =>
  JSON.stringify(value, (_key, part: unknown) =>
    part instanceof Uint8Array ? { bytes: part.byteLength, sum: checksumOf(part) } : part
  )

/** A polynomial hash, which also depends on the order of the bytes. */
const checksumOf = (bytes: Uint8Array): number => {
  let sum = 7
  for (let at = 0; at < bytes.length; at++) sum = (Math.imul(sum, 31) + bytes[at]!) | 0
  return sum
}

/** Bytes that vary with their offset and with `seed`, so that shifted or swapped contents are noticed. */
const payload = (length: number, seed: number): Uint8Array => {
  const bytes = new Uint8Array(length)
  for (let at = 0; at < length; at++) bytes[at] = at * 7 + seed
  return bytes
}

/** A request with a command of `length` bytes. The same arguments always give an equal request. */
const propose = (id: number, length = 8): ClientRequest => ({
  _tag: "Propose",
  id,
  command: payload(length, id)
})

/** A successful answer with a reply of `length` bytes. The same arguments always give an equal answer. */
const done = (id: number, length = 8): ClientAnswer => ({ _tag: "Done", id, bytes: payload(length, id) })

/** The largest id or credit that the cases send. */
const maxUint32 = 0xffffffff

/** Gives the transport enough time to write what was sent, but not enough for the other end to read it. */
const waitOneMicrotask = Effect.promise(() => Promise.resolve())

// --- requirements --------------------------------------------------------------------------------------

interface Requirement {
  readonly name: string
  readonly test: (
    site: TransportUnderTest
  ) => Effect.Effect<void, ContractViolation | ConnectFailed, Scope.Scope>
}

const requirements: ReadonlyArray<Requirement> = [
  {
    name: "the client receives the node's handshake",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const connection = yield* connect(site, node.address)
      yield* expectSame(connection.handshake, nodeHandshake)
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
        { _tag: "Query", id: 3, consistency: "linearizable", query: payload(5, 3) },
        { _tag: "Query", id: 4, consistency: "stale", query: payload(0, 4) },
        { _tag: "OpenSession", id: 5 },
        { _tag: "Session", id: maxUint32, record: payload(70, 6) },
        { _tag: "AwaitLeader", id: 6, otherThan: NodeId.make("n2") },
        { _tag: "Subscribe", id: 5, creditBytes: maxUint32, request: payload(9, 7) },
        { _tag: "Credit", id: 5, creditBytes: 1 },
        { _tag: "Update", id: 5, request: payload(9, 8) },
        { _tag: "Cancel", id: 5 },
        { _tag: "Abandon", id: 1 }
      ]
      for (const request of requests) connection.send(request)
      for (const request of requests) yield* expectSame(yield* node.nextRequest, request)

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
        { _tag: "Item", id: 5, bytes: payload(11, 8) },
        { _tag: "Item", id: 5, bytes: payload(0, 8) },
        { _tag: "End", id: 5, reason: new Overloaded({ bound: "x", limit: 3 }) }
      ]
      for (const answer of answers) node.answer(answer)
      for (const answer of answers) yield* expectSame(yield* connection.nextAnswer, answer)
    })
  },
  {
    name: "a thousand requests and their answers arrive completely and in order",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const connection = yield* connect(site, node.address)
      const count = 1000
      // Multiplying by a large prime scatters the sizes between 0 and 3,000 bytes.
      const sizeOf = (id: number) => (id * 7919) % 3000
      for (let id = 0; id < count; id++) connection.send(propose(id, sizeOf(id)))
      for (let id = 0; id < count; id++) {
        yield* expectSame(yield* node.nextRequest, propose(id, sizeOf(id)))
        node.answer(done(id, sizeOf(id)))
      }
      for (let id = 0; id < count; id++) yield* expectSame(yield* connection.nextAnswer, done(id, sizeOf(id)))
    })
  },
  {
    name: "a request and an answer of two megabytes arrive, and so do the small ones that follow",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const connection = yield* connect(site, node.address)
      const large = 2 * 1024 * 1024
      connection.send(propose(1, large))
      connection.send(propose(2))
      yield* expectSame(yield* node.nextRequest, propose(1, large))
      yield* expectSame(yield* node.nextRequest, propose(2))
      node.answer(done(1, large))
      node.answer(done(2))
      yield* expectSame(yield* connection.nextAnswer, done(1, large))
      yield* expectSame(yield* connection.nextAnswer, done(2))
    })
  },
  {
    name: "more data than socket buffers hold arrives unchanged, even if all is sent before any is read",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const connection = yield* connect(site, node.address)
      // 12 MB in each direction.
      const count = 60
      const length = 200_000

      for (let id = 0; id < count; id++) {
        connection.send(propose(id, length))
        yield* waitOneMicrotask
      }
      for (let id = 0; id < count; id++) yield* expectSame(yield* node.nextRequest, propose(id, length))

      for (let id = 0; id < count; id++) {
        node.answer(done(id, length))
        yield* waitOneMicrotask
      }
      for (let id = 0; id < count; id++) yield* expectSame(yield* connection.nextAnswer, done(id, length))
    })
  },
  {
    name: "a client of another cluster, group or state machine is refused with a reason",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      // Each client differs from the node in one option. The refusal must mention what the client expects.
      const foreignClients = [
        { options: { clusterName: ClusterName.make("other") }, mentioned: "other" },
        { options: { groupId: GroupId.make("other") }, mentioned: "other" },
        { options: { machineName: "other" }, mentioned: "other" },
        { options: { clusterId: ClusterId.make("d".repeat(32)) }, mentioned: "dddddddd" }
      ]
      for (const { mentioned, options } of foreignClients) {
        const error = yield* expectConnectFailed(
          connect(site, node.address, options),
          "a client of another cluster was connected"
        )
        yield* expect(error.isRefusal, `the refusal is not marked as one: ${error.message}`)
        yield* expect(
          error.detail.includes(mentioned),
          `the refusal does not name what the client expects: ${error.message}`
        )
      }
      yield* expect(node.acceptedCount() === 0, "a client of another cluster was accepted")
    })
  },
  {
    name: "connecting to an address without a listener fails, but not as a refusal",
    test: Effect.fnUntraced(function* (site) {
      const error = yield* expectConnectFailed(
        connect(site, site.nowhere),
        "a connection to an address without a listener"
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
      yield* node.nextRequest

      // The client closes, and the node answers too late.
      yield* connection.close
      yield* node.nextConnectionEnd
      node.answer(done(1))
      yield* expect(!connection.send(propose(2)), "a closed connection accepted a request")
      yield* expect(
        connection.unreadLosses() === 0,
        "a client was notified of a loss after it had closed the connection itself"
      )

      // By the time that a later answer has reached a new client, the late one would have arrived too.
      const newConnection = yield* connect(site, node.address)
      newConnection.send(propose(3))
      yield* node.nextRequest
      node.answer(done(3))
      yield* newConnection.nextAnswer
      yield* expect(connection.unreadAnswers() === 0, "a closed connection received an answer")
    })
  },
  {
    name: "if a node closes with a request unanswered, the loss is reported once, and not as an eviction",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const connection = yield* connect(site, node.address)
      connection.send(propose(1))
      yield* node.nextRequest

      yield* node.close
      const loss = yield* connection.nextLoss
      yield* expect(!loss.isEvicted, "the client may repeat a command that the node took")
      yield* node.nextConnectionEnd
      yield* expect(!connection.send(propose(2)), "a lost connection accepted a request")
      yield* expect(connection.unreadLosses() === 0, "the loss was reported twice")
    })
  },
  {
    name: "a node that closes delivers its last answers, and then evicts its clients",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const idle = yield* connect(site, node.address)
      const busy = yield* connect(site, node.address)
      busy.send(propose(1))
      yield* node.nextRequest

      // The node closes while a large answer is still on its way.
      const length = 100_000
      node.answer(done(1, length))
      yield* node.close
      yield* expectSame(yield* busy.nextAnswer, done(1, length))
      for (const client of [idle, busy]) {
        const loss = yield* client.nextLoss
        yield* expect(loss.isEvicted, "a client was not evicted")
      }
    })
  },
  {
    name: "two clients do not receive each other's answers",
    test: Effect.fnUntraced(function* (site) {
      const node = yield* openNode(site)
      const first = yield* connect(site, node.address)
      const second = yield* connect(site, node.address)
      first.send(propose(1))
      yield* node.nextRequest

      // The first client has sent the latest request, but the test node answers the one that connected last.
      node.answer(done(7))
      yield* expectSame(yield* second.nextAnswer, done(7))

      // While this request travels, a stray copy of the answer would have time to reach the first client.
      second.send(propose(2))
      yield* expectSame(yield* node.nextRequest, propose(2))
      yield* expect(first.unreadAnswers() === 0, "a client received the answer for another one")
      yield* expect(first.unreadLosses() === 0, "a connection was lost")
    })
  }
]
