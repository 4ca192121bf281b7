/** How items are combined into frames, and that unsent bytes are not overwritten. */
import * as NodeEvents from "node:events"
import * as NodeNet from "node:net"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as ClientFrame from "../../src/internal/clients/ClientFrame.ts"
import { FrameReader } from "../../src/internal/frames/FrameReader.ts"
import * as Connection from "../../src/internal/net/Connection.ts"
import * as Outbox from "../../src/internal/net/Outbox.ts"
import { notRequired } from "../../src/internal/tls/Proof.ts"

const { frameTypes } = ClientFrame

/** What arrives at one end: the ids of each frame, and the first byte and the size of each item. */
interface Arrived {
  readonly frames: Array<Array<number>>
  readonly contents: Array<readonly [id: number, first: number | undefined, bytes: number]>
}

/** A connection whose writer fiber runs, and the raw socket at its other end. */
const pair = Effect.fnUntraced(function* (maxFrameItems?: number) {
  const server = NodeNet.createServer()
  yield* Effect.addFinalizer(() => Effect.sync(() => server.close()))
  server.listen(0, "127.0.0.1")
  yield* Effect.promise(() => NodeEvents.once(server, "listening"))
  const { port } = server.address() as NodeNet.AddressInfo
  const accepted = NodeEvents.once(server, "connection")
  const raw = NodeNet.connect({ port, host: "127.0.0.1", noDelay: true })
  const [receiver] = (yield* Effect.promise(() => accepted)) as [NodeNet.Socket]
  yield* Effect.addFinalizer(() => Effect.sync(() => receiver.destroy()))
  raw.on("error", () => undefined)
  const connection = yield* Connection.open({ socket: raw, proof: notRequired }, new FrameReader(0))
  const outbox = yield* Outbox.make(ClientFrame.format(frameTypes.Requests, maxFrameItems))
  yield* Effect.forkScoped(Connection.run(connection, { onFrame: () => undefined, outbox }))
  return { connection, outbox, receiver }
})

/** Reads until `count` frames have arrived. */
const arrivals = (receiver: NodeNet.Socket, count: number): Effect.Effect<Arrived> =>
  Effect.callback((resume) => {
    const arrived: Arrived = { frames: [], contents: [] }
    const reader = new FrameReader(16 * 1024 * 1024)
    receiver.on("data", (chunk: Uint8Array) => {
      reader.feed(chunk)
      while (reader.next()) {
        if (reader.type === frameTypes.Ping) continue
        const ids: Array<number> = []
        ClientFrame.decode(reader, (id, _kind, bytes) => {
          ids.push(id)
          arrived.contents.push([id, bytes[0], bytes.byteLength])
        })
        arrived.frames.push(ids)
      }
      if (arrived.contents.length === count) resume(Effect.succeed(arrived))
    })
    receiver.resume()
  })

const itemOf = (id: number, bytes = 8): ClientFrame.FrameItem => ({
  id,
  kind: 1,
  bytes: new Uint8Array(bytes).fill(id % 251)
})

it.live("items offered in one tick are sent in one frame", () =>
  Effect.gen(function* () {
    const { outbox, receiver } = yield* pair()
    for (let id = 0; id < 150; id++) outbox.offer(itemOf(id))
    yield* outbox.drained.await
    for (let id = 150; id < 300; id++) outbox.offer(itemOf(id))
    const { contents, frames } = yield* arrivals(receiver, 300)
    assert.deepStrictEqual(
      frames.map(({ length }) => length),
      [150, 150]
    )
    assert.deepStrictEqual(
      contents.map(([id]) => id),
      Array.from({ length: 300 }, (_, id) => id)
    )
  })
)

it.live("a frame has no more items than the other end accepts", () =>
  Effect.gen(function* () {
    const { outbox, receiver } = yield* pair(100)
    for (let id = 0; id < 250; id++) outbox.offer(itemOf(id))
    const { frames } = yield* arrivals(receiver, 250)
    assert.deepStrictEqual(
      frames.map(({ length }) => length),
      [100, 100, 50]
    )
  })
)

it.live("a large item is sent in a frame of its own", () =>
  Effect.gen(function* () {
    const { outbox, receiver } = yield* pair()
    for (const bytes of [8, 8, 1024 * 1024, 8]) outbox.offer(itemOf(1, bytes))
    const { frames } = yield* arrivals(receiver, 4)
    assert.deepStrictEqual(
      frames.map(({ length }) => length),
      [2, 1, 1]
    )
  })
)

it.live("a reader that has received a part of a large frame counts as reading", () =>
  Effect.gen(function* () {
    const { connection, outbox, receiver } = yield* pair()
    const mebibyte = 1024 * 1024
    // More than the buffers of the system.
    outbox.offer(itemOf(1, 64 * mebibyte))
    yield* Effect.callback<void>((resume) => {
      receiver.on("data", () => {
        if (receiver.bytesRead < 8 * mebibyte) return
        receiver.pause()
        resume(Effect.void)
      })
    })
    assert.isTrue(connection.activity.hasWritten)
    assert.strictEqual(outbox.length, 1)
  })
)

it.live("unsent bytes are not overwritten", () =>
  Effect.gen(function* () {
    const { outbox, receiver } = yield* pair()
    receiver.pause()
    const count = 600
    const bytes = 24 * 1024
    for (let id = 0; id < count; id++) {
      outbox.offer(itemOf(id, bytes))
      // Pings are written between them.
      if (id % 100 === 0) outbox.offer(ClientFrame.ping)
      yield* Effect.yieldNow
    }
    assert.isAbove(outbox.length, 0, "the other end is behind")
    const { contents } = yield* arrivals(receiver, count)
    assert.deepStrictEqual(
      contents,
      Array.from({ length: count }, (_, id) => [id, id % 251, bytes] as const)
    )
    yield* outbox.drained.await
    assert.strictEqual(outbox.bytes, 0)
  })
)
