/**
 * Keep-alive and batching of a connection, without sockets: two ends joined in memory, under a test's clock.
 */
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"
import { FrameReader } from "../../src/internal/frames/FrameReader.ts"
import * as Checksum from "../../src/internal/frames/Checksum.ts"
import * as FrameWriter from "../../src/internal/frames/FrameWriter.ts"
import * as MessageFrame from "../../src/internal/frames/MessageFrame.ts"
import type { Connection } from "../../src/internal/net/Connection.ts"
import { type About, ping, withChecksum } from "../../src/internal/peers/HandshakeFrames.ts"
import * as LinkConnection from "../../src/internal/peers/LinkConnection.ts"
import { notRequired } from "../../src/internal/tls/Proof.ts"
import { ConnectionLost } from "../../src/internal/tls/PeerError.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Queue from "effect/Queue"
import * as TestClock from "effect/testing/TestClock"
import { frameOf, message } from "../support/Peers.ts"
import { scaled } from "../../../../tools/vitest/Scale.ts"

/**
 * One direction: what was written, one item for each write, and what was not read yet. Writes wait while
 * `writable` is closed.
 */
const makePipe = Effect.map(Queue.unbounded<Uint8Array>(), (unread) => ({
  written: [] as Array<Uint8Array>,
  unread,
  writable: Latch.makeUnsafe(true)
}))

type Pipe = Effect.Success<typeof makePipe>

const connectionOver = (incoming: Pipe, outgoing: Pipe, hasChecksums = false): Connection => {
  const reader = new FrameReader(1024)
  reader.hasChecksums = hasChecksums
  const activity = { hasReceived: false, hasWritten: false }
  const closed = Deferred.makeUnsafe<never, ConnectionLost>()
  const write = (bytes: Uint8Array) =>
    Effect.suspend(() => {
      outgoing.written.push(Uint8Array.from(bytes))
      return Effect.andThen(Queue.offer(outgoing.unread, Uint8Array.from(bytes)), outgoing.writable.await)
    })
  return {
    proof: notRequired,
    reader,
    activity,
    pull: Effect.map(Queue.take(incoming.unread), (chunk) => {
      activity.hasReceived = true
      reader.feed(chunk)
    }),
    write,
    writeLast: write,
    close: (detail = "closed") =>
      void Deferred.doneUnsafe(closed, Effect.fail(new ConnectionLost({ detail }))),
    closed: Deferred.await(closed),
    isOpen: () => !Deferred.isDoneUnsafe(closed),
    isCongested: () => !Latch.isOpen(outgoing.writable),
    isFlushed: () => true
  }
}

const defaults = {
  keepAliveIntervalMillis: 1000,
  idleTimeoutMillis: 5000,
  maxUnsentMessages: 4096,
  maxUnsentBytes: 1024 * 1024
}

/** One end: it reads from `incoming` and writes to `outgoing`. */
const openEnd = Effect.fnUntraced(function* (
  incoming: Pipe,
  outgoing: Pipe,
  settings: Partial<LinkConnection.Settings> & { readonly hasChecksums?: boolean } = {}
) {
  const received: Array<RaftMessage | About> = []
  const reports = { count: 0 }
  const connection = yield* LinkConnection.make(connectionOver(incoming, outgoing, settings.hasChecksums), {
    ...defaults,
    ...settings
  })
  const fiber = yield* connection
    .run({
      onMessage: (message) => received.push(message),
      onReceiving: () => (reports.count += 1),
      onIntroduced: (about) => received.push(about)
    })
    .pipe(Effect.forkScoped({ startImmediately: true }))
  const send = (round: number, byteLength = MessageFrame.encodedBytes(message(round))) =>
    connection.send({ message: message(round), byteLength })
  return { send, introduce: connection.introduce, fiber, received, reports }
})

const framesOf = (...rounds: ReadonlyArray<number>) =>
  Uint8Array.from(Buffer.concat(rounds.map((round) => frameOf(message(round)))))

describe("Connection", () => {
  it.effect("reports each 32 KiB of a long message, and nothing for short ones", () =>
    Effect.gen(function* () {
      const incoming = yield* makePipe
      const { received, reports } = yield* openEnd(incoming, yield* makePipe)
      const { term } = message(1)
      const frames = [100_000, 30_000, 30_000, 70_000].map((size) =>
        frameOf({ _tag: "ApplicationMessage", term, payload: new Uint8Array(size) })
      )
      const bytes = Buffer.concat(frames)
      for (let at = 0; at < bytes.byteLength; at += 1400)
        yield* Queue.offer(incoming.unread, bytes.subarray(at, at + 1400))
      yield* Effect.repeat(Effect.yieldNow, { until: () => received.length === frames.length })
      assert.strictEqual(reports.count, 3 + 2)
    })
  )

  it.effect("stays open while idle, as long as both ends run", () =>
    Effect.gen(function* () {
      const [there, back] = [yield* makePipe, yield* makePipe]
      const one = yield* openEnd(back, there)
      const other = yield* openEnd(there, back)
      yield* TestClock.adjust(`${scaled(60)} minutes`)
      one.send(1)
      yield* TestClock.adjust(1)
      assert.deepStrictEqual(other.received, [message(1)])
      assert.isUndefined(one.fiber.pollUnsafe())
      assert.isUndefined(other.fiber.pollUnsafe())
    })
  )

  it.effect("ends when nothing was received for the configured time, and reports it", () =>
    Effect.gen(function* () {
      const { fiber } = yield* openEnd(yield* makePipe, yield* makePipe)
      yield* TestClock.adjust(4999)
      assert.isUndefined(fiber.pollUnsafe())
      yield* TestClock.adjust(1)
      const lost = yield* Effect.flip(Fiber.join(fiber))
      assert.strictEqual(lost.message, "nothing was received for 5000 ms")
    })
  )

  it.effect("checks at the same time as all others, regardless of when it was opened", () =>
    Effect.gen(function* () {
      const pipes = [yield* makePipe, yield* makePipe, yield* makePipe]
      const writes = () => pipes.map(({ written }) => written.length)
      for (const there of pipes) {
        yield* openEnd(yield* makePipe, there)
        yield* TestClock.adjust(300)
      }
      // 900 ms: the third one has not been open for half a period.
      yield* TestClock.adjust(99)
      assert.deepStrictEqual(writes(), [0, 0, 0])
      yield* TestClock.adjust(1)
      assert.deepStrictEqual(writes(), [1, 1, 0])
      yield* TestClock.adjust(999)
      assert.deepStrictEqual(writes(), [1, 1, 0])
      yield* TestClock.adjust(1)
      assert.deepStrictEqual(writes(), [2, 2, 1])
    })
  )

  it.effect("sends the messages of one tick in one write", () =>
    Effect.gen(function* () {
      const there = yield* makePipe
      const { send } = yield* openEnd(yield* makePipe, there)
      const rounds = Array.from({ length: 100 }, (_, round) => round)
      for (const round of rounds) send(round)
      assert.strictEqual(there.written.length, 0, "nothing is written inside `send`")
      assert.deepStrictEqual(yield* Queue.take(there.unread), framesOf(...rounds))
    })
  )

  it.effect("sends nothing while the peer is behind, and the waiting messages together afterwards", () =>
    Effect.gen(function* () {
      const there = yield* makePipe
      const { send } = yield* openEnd(yield* makePipe, there)
      yield* there.writable.close
      for (const round of [1, 2, 3]) {
        send(round)
        yield* TestClock.adjust(1)
      }
      assert.deepStrictEqual(yield* Queue.takeAll(there.unread), [framesOf(1)])
      yield* there.writable.open
      assert.deepStrictEqual(yield* Queue.take(there.unread), framesOf(2, 3))
    })
  )

  it.effect("drops the newest message above its limits, and accepts one message of any size when empty", () =>
    Effect.gen(function* () {
      const there = yield* makePipe
      const { send } = yield* openEnd(yield* makePipe, there, { maxUnsentMessages: 3, maxUnsentBytes: 100 })
      assert.isTrue(send(1, 32))
      assert.isTrue(send(2, 32))
      assert.isFalse(send(3, 40), "too many bytes")
      assert.isTrue(send(4, 32))
      assert.isFalse(send(5, 1), "too many messages")
      assert.deepStrictEqual(yield* Queue.take(there.unread), framesOf(1, 2, 4))
      assert.isTrue(send(6, 1000))
    })
  )

  it.effect("ends when the peer sends pings and reads no pongs", () =>
    Effect.gen(function* () {
      const [there, back] = [yield* makePipe, yield* makePipe]
      const { fiber } = yield* openEnd(back, there)
      yield* there.writable.close
      yield* Queue.offerAll(
        back.unread,
        Array.from({ length: 3000 }, () => ping)
      )
      assert.strictEqual(
        (yield* Effect.flip(Fiber.join(fiber))).message,
        "the peer is not reading what this node sends"
      )
    })
  )

  it.effect("ends when the peer sends an invalid message, and delivers nothing after it", () =>
    Effect.gen(function* () {
      const back = yield* makePipe
      const { fiber, received, send } = yield* openEnd(back, yield* makePipe)
      yield* Queue.offerAll(back.unread, [framesOf(1), Uint8Array.of(0, 0, 0, 0, 99, 0, 0, 0), framesOf(1)])
      const lost = yield* Effect.flip(Fiber.join(fiber))
      assert.include(lost.message, "unknown type 99")
      assert.deepStrictEqual(received, [message(1)])
      assert.isFalse(send(2))
    })
  )
})

describe("a connection with checksums", () => {
  const about = { attributes: { http: "h" }, introduction: "i" }

  const receive = Effect.fnUntraced(function* (bytes: Uint8Array, hasChecksums: boolean = true) {
    const incoming = yield* makePipe
    yield* Queue.offer(incoming.unread, bytes)
    return yield* openEnd(incoming, yield* makePipe, { hasChecksums })
  })

  const encode = Effect.fnUntraced(function* (sent: RaftMessage | About, hasChecksums: boolean = true) {
    const outgoing = yield* makePipe
    const end = yield* openEnd(yield* makePipe, outgoing, { hasChecksums })
    if ("_tag" in sent) end.send(1)
    else end.introduce(sent)
    return yield* Queue.take(outgoing.unread)
  })

  it("keeps the format of its frames, which other releases read", () => {
    assert.propertyVal(withChecksum(about), "checksum", 2072683400)
    const checked = Checksum.addTo(68, FrameWriter.frame(68, Buffer.from("abc")))
    assert.strictEqual(Buffer.from(checked).toString("hex"), "0700000044000700de64b742616263")
  })

  // The clock stands still, so a flipped length that made the reader wait would hang this test.
  it.effect.each([message(1), about])(
    "ends at once and delivers nothing, whichever bit is flipped (%#)",
    (sent) =>
      Effect.gen(function* () {
        const frame = yield* encode(sent)
        assert.deepStrictEqual((yield* receive(frame)).received, [sent])
        for (let bit = 0; bit < frame.byteLength * 8; bit++) {
          const { fiber, received } = yield* receive(
            frame.map((byte, at) => (at === bit >> 3 ? byte ^ (1 << (bit & 7)) : byte))
          )
          assert.include((yield* Effect.flip(Fiber.join(fiber))).message, "a bad checksum")
          assert.isEmpty(received)
        }
      })
  )

  it.effect.each([message(1), about])("ends if only one end uses them (%#)", (sent) =>
    Effect.gen(function* () {
      for (const isSentChecked of [false, true]) {
        const { fiber, received } = yield* receive(yield* encode(sent, isSentChecked), !isSentChecked)
        assert.isTrue((yield* Effect.flip(Fiber.join(fiber))).isMalformed)
        assert.isEmpty(received)
      }
    })
  )
})
