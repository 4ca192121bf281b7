/**
 * Fuzzes the port at which a node of the key-value store serves the native protocol, for `requests.hunt.ts`.
 * A real client would not send most of this, so it works with the transport and with plain sockets.
 *
 * In that protocol, a connection begins with a handshake, and then carries _frames_. A frame of requests
 * consists of _items_, each of which has an id, a number for the _kind_ of request, and a body
 * (docs/reference/client-protocol.md).
 *
 * Nothing here checks the answers. The hunt checks the reasons of the failures, and that the nodes survive.
 */
import * as RemoteQuerySet from "@effect-raft/core/internal/machines/live/RemoteQuerySet"
import { request as streamRequest } from "@effect-raft/core/internal/machines/live/RemoteStreams"
import { keyPattern } from "@effect-raft/core/internal/machines/model/IdempotencyKey"
import type { SetChange } from "@effect-raft/core/internal/machines/model/QuerySet"
import * as SessionRecord from "@effect-raft/core/internal/machines/sessions/SessionRecord"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as ClientFrame from "@effect-raft/transport-tcp/internal/clients/ClientFrame"
import { Hello, identity as helloFields } from "@effect-raft/transport-tcp/internal/clients/ClientHandshake"
import { frame, frameHeaderBytes, FrameWriter } from "@effect-raft/transport-tcp/internal/frames/FrameWriter"
import * as Preamble from "@effect-raft/transport-tcp/internal/frames/Preamble"
import { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import { type ClientAnswer, type ClientRequest, isStreamRequest } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as NodeNet from "node:net"
import * as Payloads from "./Payloads.ts"
import { show, type Values } from "./Values.ts"

/** What a client says in its handshake. The names of the cluster and the group are the defaults. */
const identity = {
  clusterName: "effect-raft",
  clusterId: null,
  groupId: "default",
  machineName: KvMachine.key
}

/** How many requests are sent before the fuzzer waits for their answers. */
const batchSize = 256
/** How many of the items that the node cannot decode are sent. Each needs a connection of its own. */
const maxUndecodableItems = 64

/**
 * Sends requests to the node at `port`, and returns the tags of the reasons with which they failed. `count`
 * scales the number of requests. Fails if the node closes the connection that carries the well-formed ones.
 */
export const fuzz = Effect.fnUntraced(function* (port: number, values: Values, count: number) {
  const { exchange, failureReasons } = yield* connect(port)
  const payloads = Payloads.encoded(KvMachine.internals.machine, values, count)
  // Only a leader opens a session, so this is `undefined` at the other nodes.
  const [openedSession] = yield* exchange([{ _tag: "OpenSession", id: 0 }])

  // An item that the node cannot decode ends its connection, so those are kept for the last step.
  const items = makeItems(values, makeBodies(values, payloads, openedSession))
  const requests: Array<ClientRequest> = []
  const undecodable: Array<ClientFrame.FrameItem> = []
  for (const item of items) {
    const decoded = Result.try(() => ClientFrame.toRequest(item.id, item.kind, item.bytes))
    if (Result.isSuccess(decoded)) requests.push(decoded.success)
    else undecodable.push(item)
  }

  // 1. Open query sets, which stay open during the next step. Waiting for the query that follows each set
  // gives the node time to answer the set.
  for (const querySet of makeQuerySets(values, payloads.queries, items.length + 1, 4 * count))
    yield* exchange([
      ...querySet,
      { _tag: "Query", id: 0, query: values.pick(payloads.queries), consistency: "linearizable" }
    ])

  // 2. Send the requests that the node can decode, although most have a body that is invalid for their kind.
  for (let first = 0; first < requests.length; first += batchSize)
    yield* exchange(requests.slice(first, first + batchSize))

  // 3. Break the protocol itself, on separate connections.
  const connections = makeMalformedConnections(values, values.sample(undecodable, maxUndecodableItems))
  yield* Effect.forEach(connections, (frames) => sendRaw(port, frames), { concurrency: 8 })
  return failureReasons
}, Effect.scoped)

/**
 * Opens a connection that lasts as long as the Scope. `exchange` sends requests, waits for their answers, and
 * returns the bytes of the successful ones. `failureReasons` collects the tags of the reasons in all
 * answers.
 */
const connect = Effect.fnUntraced(function* (port: number) {
  const answers = yield* Queue.unbounded<ClientAnswer, Error>()
  const transport = yield* RaftClientTransport
  const connection = yield* transport.connect({
    ...identity,
    endpoint: `127.0.0.1:${port}`,
    handler: {
      onAnswers: (arrived) => {
        Queue.offerAllUnsafe(answers, arrived)
      },
      onLost: (detail) => {
        Effect.runSync(Queue.fail(answers, new Error(`Connection lost: ${detail}`)))
      }
    }
  })
  const failureReasons = new Set<string>()
  const exchange = Effect.fnUntraced(function* (requests: ReadonlyArray<ClientRequest>) {
    const pendingIds = new Set(requests.filter(isAlwaysAnswered).map(({ id }) => id))
    for (const request of requests) connection.send(request)
    const results: Array<Uint8Array> = []
    while (pendingIds.size > 0) {
      const answer = yield* Queue.take(answers)
      if ("reason" in answer) failureReasons.add(answer.reason._tag)
      if (answer._tag === "Done") results.push(answer.bytes)
      if (answer._tag === "Done" || answer._tag === "Failed") pendingIds.delete(answer.id)
    }
    return results
  })
  return { exchange, failureReasons }
})

/**
 * `Abandon` has no answer, a stream may stay open, and `AwaitLeader` may have to wait until the leader
 * changes.
 */
const isAlwaysAnswered = (request: ClientRequest): boolean =>
  request._tag !== "Abandon" && request._tag !== "AwaitLeader" && !isStreamRequest(request)

/** Opens a connection, sends the protocol's preamble and these bytes, and waits until the node closes it. */
const sendRaw = (port: number, parts: ReadonlyArray<Uint8Array>) =>
  Effect.callback<void>((resume) => {
    const socket = NodeNet.connect(port, "127.0.0.1")
    // A node may reset the connection of a client that breaks the protocol.
    socket.on("error", () => socket.destroy()).on("close", () => resume(Effect.void))
    socket.resume().end(Buffer.concat([Preamble.encode(Preamble.clientProtocol), ...parts]))
    return Effect.sync(() => socket.destroy())
  })

/** Bodies for all kinds of requests, both valid and damaged. `openedSession` answers an `OpenSession`. */
const makeBodies = (
  values: Values,
  { commands, queries, streams }: ReturnType<typeof Payloads.encoded>,
  openedSession: Uint8Array | undefined
): ReadonlyArray<Uint8Array> => {
  // The body of a `Subscribe` begins with four bytes of credit, which say how much the node may send.
  const credits = [0, 1, 255].map((byte) => new Uint8Array(4).fill(byte))
  const damagedBuiltInStreams = [
    streamRequest.encode({ _tag: "State", index: 1 }),
    streamRequest.encode({ _tag: "QuerySet", after: 1 })
  ].flatMap((request) => values.damage(request))
  const subscriptions = [...streams, ...damagedBuiltInStreams].map((request) =>
    Buffer.concat([values.pick(credits), request])
  )
  const sessionRecords =
    openedSession === undefined ? [] : makeSessionRecords(values, openedSession, commands)
  // The body of an `AwaitLeader`.
  const nodeId = new TextEncoder().encode("n9")
  return [new Uint8Array(0), nodeId, ...commands, ...queries, ...subscriptions, ...sessionRecords]
}

/**
 * Each body with each known kind of request, and then a random body with each of the 256 numbers that a kind
 * can have. The ids count from 1.
 */
const makeItems = (values: Values, bodies: ReadonlyArray<Uint8Array>): Array<ClientFrame.FrameItem> => {
  const knownKinds = Object.values(ClientFrame.requestKinds)
  return [
    ...bodies.flatMap((bytes) => knownKinds.map((kind) => ({ kind, bytes }))),
    ...Array.from({ length: 256 }, (_, kind) => ({ kind, bytes: values.pick(bodies) }))
  ].map((item, at) => ({ ...item, id: at + 1 }))
}

/**
 * A _record_ opens a session, carries one of its commands, keeps it alive, or closes it. This encodes each of
 * the four for a session that is really open, and overwrites one number of its header at a time with extreme
 * and invalid numbers.
 */
const makeSessionRecords = (
  values: Values,
  openedSession: Uint8Array,
  commands: ReadonlyArray<Uint8Array>
) => {
  const answer = SessionRecord.answerCodec.decode(openedSession)
  if (answer._tag !== "Opened") throw new Error(`The session was not opened: ${show(answer)}`)
  const numbers = values.derive(Schema.Natural).filter((value) => typeof value === "number")
  // The fields of all four records. The encoding of each takes only those that it needs.
  const fields = { ...answer, sequence: 1, acknowledgedBelow: 0, maxSessions: 1 }
  return (["Open", "Command", "KeepAlive", "Close"] as const).flatMap((_tag) => {
    // A header consists of one byte for the tag, and numbers of 8 bytes each.
    const headerBytes = SessionRecord.encode({ ...fields, _tag, command: new Uint8Array() }).length
    const offsets = Array.from({ length: (headerBytes - 1) / 8 }, (_, at) => 1 + 8 * at)
    return offsets.flatMap((offset) =>
      numbers.map((number) => {
        const record = Buffer.from(SessionRecord.encode({ ...fields, _tag, command: values.pick(commands) }))
        record.writeDoubleLE(number, offset)
        return record
      })
    )
  })
}

/**
 * A _query set_ is a stream with the results of several live queries, which the client adds and removes with
 * updates. This returns the requests for `count` sets, whose request ids begin at `firstId`. Each set is
 * opened at an arbitrary log index, and gets 12 well-formed updates, and then one that is probably damaged.
 */
const makeQuerySets = (
  values: Values,
  queries: ReadonlyArray<Uint8Array>,
  firstId: number,
  count: number
) => {
  const numbers = values.derive(Schema.Natural).filter(Schema.is(Schema.Natural))
  // Half of the ids are 0, 1 or 2, so that updates often name a query that the set already has.
  const pickQueryId = () => values.pick(values.pick([[0, 1, 2], numbers]))
  const idempotencyKeys = values
    .derive(Schema.String)
    .filter(Schema.is(Schema.String.check(Schema.isPattern(keyPattern))))
  const changeMakers: ReadonlyArray<() => SetChange> = [
    () => ({ _tag: "Add", id: pickQueryId(), query: values.pick(queries) }),
    () => ({ _tag: "Remove", id: pickQueryId() }),
    () => ({ _tag: "WatchKey", key: values.pick(["key", ...idempotencyKeys]) })
  ]
  const makeUpdate = () => {
    const makeChange = values.pick(changeMakers)
    return RemoteQuerySet.update.encode(makeChange())
  }
  return Array.from({ length: count }, (_, at): ReadonlyArray<ClientRequest> => {
    const id = firstId + at
    const request = streamRequest.encode({ _tag: "QuerySet", after: values.pick(numbers) })
    const updates = [
      ...Array.from({ length: 12 }, makeUpdate),
      values.pick([makeUpdate(), ...values.damage(makeUpdate())])
    ]
    return [
      { _tag: "Subscribe", id, request, creditBytes: values.pick([0, 1, 2 ** 20]) },
      ...updates.map((update) => ({ _tag: "Update" as const, id, request: update }))
    ]
  })
}

/**
 * Returns the frames to send on each of many connections. Some connections have an unusual handshake, or a
 * malformed frame in its place. The others have a valid handshake, and then a malformed frame or one of the
 * `undecodable` items.
 */
const makeMalformedConnections = (values: Values, undecodable: ReadonlyArray<ClientFrame.FrameItem>) => {
  const validHello = Hello.encode(identity)
  const helloSchema = Schema.Struct({ ...helloFields, machineName: Schema.String })
  const oddHellos = values
    .derive(helloSchema)
    .filter(Schema.is(helloSchema))
    .map((hello) => Hello.encode(hello))

  // Frames of every type, and of the unknown type 0, whose body is empty or is a damaged handshake.
  const bodies = [new Uint8Array(0), ...values.damage(validHello.subarray(frameHeaderBytes))]
  const malformedFrames = [0, ...Object.values(ClientFrame.frameTypes)].flatMap((type) =>
    bodies.map((body) => frame(type, body))
  )
  const requestFrames = undecodable.map((item) => {
    const writer = new FrameWriter()
    ClientFrame.encode(writer, ClientFrame.frameTypes.Requests, [item])
    return writer.take()
  })
  return [
    ...[...oddHellos, ...malformedFrames].map((first) => [first]),
    ...[...malformedFrames, ...requestFrames].map((second) => [validHello, second])
  ]
}
