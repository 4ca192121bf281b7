/** Speaks the native protocol below a client, which would not send most of this. */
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

const identity = {
  clusterName: "effect-raft",
  clusterId: null,
  groupId: "default",
  machineName: KvMachine.key
}

/** Sends bytes, and waits until the node has closed the connection. */
const sendRaw = (port: number, parts: ReadonlyArray<Uint8Array>) =>
  Effect.callback<void>((resume) => {
    const socket = NodeNet.connect(port, "127.0.0.1")
    // A node may reset the connection of a client that breaks the protocol.
    socket.on("error", () => socket.destroy()).on("close", () => resume(Effect.void))
    socket.resume().end(Buffer.concat([Preamble.encode(Preamble.clientProtocol), ...parts]))
    return Effect.sync(() => socket.destroy())
  })

/** Handshakes, frames of every type, and requests that cannot be decoded. */
const malformed = (values: Values, items: ReadonlyArray<ClientFrame.FrameItem>) => {
  const hello = Hello.encode(identity)
  const schema = Schema.Struct({ ...helloFields, machineName: Schema.String })
  const hellos = values.derive(schema).filter(Schema.is(schema))
  const bodies = [new Uint8Array(0), ...values.damage(hello.subarray(frameHeaderBytes))]
  const frames = [0, ...Object.values(ClientFrame.frameTypes)].flatMap((type) =>
    bodies.map((body) => frame(type, body))
  )
  const requests = items.map((item) => {
    const writer = new FrameWriter()
    ClientFrame.encode(writer, ClientFrame.frameTypes.Requests, [item])
    return writer.take()
  })
  return [
    ...[...hellos.map((value) => Hello.encode(value)), ...frames].map((first) => [first]),
    ...[...frames, ...requests].map((second) => [hello, second])
  ]
}

/** Each record of an open session, with each of its numbers replaced in turn. */
const sessionRecords = (values: Values, opened: Uint8Array, command: () => Uint8Array) => {
  const answer = SessionRecord.answerCodec.decode(opened)
  if (answer._tag !== "Opened") throw new Error(`The session was not opened: ${show(answer)}`)
  const numbers = values.derive(Schema.Natural).filter((value) => typeof value === "number")
  const fields = { ...answer, sequence: 1, acknowledgedBelow: 0, maxSessions: 1 }
  return (["Open", "Command", "KeepAlive", "Close"] as const).flatMap((_tag) => {
    const record = () => Buffer.from(SessionRecord.encode({ ...fields, _tag, command: command() }))
    const headBytes = SessionRecord.encode({ ...fields, _tag, command: new Uint8Array() }).length
    const offsets = Array.from({ length: (headBytes - 1) / 8 }, (_, at) => 1 + 8 * at)
    return offsets.flatMap((offset) =>
      numbers.map((number) => {
        const bytes = record()
        bytes.writeDoubleLE(number, offset)
        return bytes
      })
    )
  })
}

/**
 * Opens query sets with odd indexes, and sends each some valid updates and then any. Their ids begin at
 * `firstId`.
 */
const querySets = (values: Values, queries: ReadonlyArray<Uint8Array>, firstId: number, count: number) => {
  const numbers = values.derive(Schema.Natural).filter(Schema.is(Schema.Natural))
  const anyId = () => values.pick(values.pick([[0, 1, 2], numbers]))
  const keys = values
    .derive(Schema.String)
    .filter(Schema.is(Schema.String.check(Schema.isPattern(keyPattern))))
  const changes: ReadonlyArray<() => SetChange> = [
    () => ({ _tag: "Add", id: anyId(), query: values.pick(queries) }),
    () => ({ _tag: "Remove", id: anyId() }),
    () => ({ _tag: "WatchKey", key: values.pick(["key", ...keys]) })
  ]
  const intact = () => RemoteQuerySet.update.encode(values.pick(changes)())
  return Array.from({ length: count }, (_, at): ReadonlyArray<ClientRequest> => {
    const id = firstId + at
    const request = streamRequest.encode({ _tag: "QuerySet", after: values.pick(numbers) })
    const updates = [
      ...Array.from({ length: 12 }, intact),
      values.pick([intact(), ...values.damage(intact())])
    ]
    return [
      { _tag: "Subscribe", id, request, creditBytes: values.pick([0, 1, 2 ** 20]) },
      ...updates.map((update) => ({ _tag: "Update" as const, id, request: update }))
    ]
  })
}

/** Sends bodies of all kinds as each kind of request, and returns the reasons of the failures. */
export const fuzz = Effect.fnUntraced(function* (port: number, values: Values, count: number) {
  const answers = yield* Queue.unbounded<ClientAnswer, Error>()
  const connection = yield* (yield* RaftClientTransport).connect({
    ...identity,
    endpoint: `127.0.0.1:${port}`,
    handler: {
      onAnswers: (arrived) => void Queue.offerAllUnsafe(answers, arrived),
      onLost: (detail) => void Effect.runSync(Queue.fail(answers, new Error(`Connection lost: ${detail}`)))
    }
  })
  const reasons = new Set<string>()
  const exchange = Effect.fnUntraced(function* (requests: ReadonlyArray<ClientRequest>) {
    const pending = new Set(
      requests
        .filter((request) => request._tag !== "Abandon" && !isStreamRequest(request))
        .map(({ id }) => id)
    )
    // It is answered only when the leader changes.
    for (const { _tag, id } of requests) if (_tag === "AwaitLeader") pending.delete(id)
    for (const request of requests) connection.send(request)
    const done: Array<Uint8Array> = []
    while (pending.size > 0) {
      const answer = yield* Queue.take(answers)
      if ("reason" in answer) reasons.add(answer.reason._tag)
      if (answer._tag === "Done") done.push(answer.bytes)
      if (answer._tag === "Done" || answer._tag === "Failed") pending.delete(answer.id)
    }
    return done
  })

  const { commands, queries, streams } = Payloads.encoded(KvMachine.internals.machine, values, count)
  const [opened] = yield* exchange([{ _tag: "OpenSession", id: 0 }])
  const credits = [0, 1, 255].map((byte) => new Uint8Array(4).fill(byte))
  const builtInStreams = [
    streamRequest.encode({ _tag: "State", index: 1 }),
    streamRequest.encode({ _tag: "QuerySet", after: 1 })
  ]
  const bodies = [
    new Uint8Array(0),
    new TextEncoder().encode("n9"),
    ...commands,
    ...queries,
    ...[...streams, ...builtInStreams.flatMap((request) => values.damage(request))].map((request) =>
      Buffer.concat([values.pick(credits), request])
    ),
    // Only a leader opens a session.
    ...(opened === undefined ? [] : sessionRecords(values, opened, () => values.pick(commands)))
  ]
  const kinds = Object.values(ClientFrame.requestKinds)
  const items = [
    ...bodies.flatMap((bytes) => kinds.map((kind) => ({ kind, bytes }))),
    ...Array.from({ length: 256 }, (_, kind) => ({ kind, bytes: values.pick(bodies) }))
  ].map((item, at) => ({ ...item, id: at + 1 }))
  const decoded = items.map(({ bytes, id, kind }) => Result.try(() => ClientFrame.toRequest(id, kind, bytes)))
  const requests = decoded.filter(Result.isSuccess).map(({ success }) => success)
  // The query behind each set gives it time to answer. The sets stay open during the other requests.
  for (const set of querySets(values, queries, items.length + 1, 4 * count))
    yield* exchange([
      ...set,
      { _tag: "Query", id: 0, query: values.pick(queries), consistency: "linearizable" }
    ])
  for (let first = 0; first < requests.length; first += 256)
    yield* exchange(requests.slice(first, first + 256))

  const undecodable = items.filter((_, at) => Result.isFailure(decoded[at]!))
  yield* Effect.forEach(malformed(values, values.sample(undecodable, 64)), (parts) => sendRaw(port, parts), {
    concurrency: 8
  })
  return reasons
}, Effect.scoped)
