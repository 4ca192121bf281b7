/** Tests that the S3 object store continues a broken download, but only with the rest of the same object. */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as MockS3 from "../support/MockS3.ts"

const text = "0123456789"

/** Sends the headers of an answer, but only the first `byteCount` bytes of its body. */
const sendStart = (
  { response }: MockS3.Call,
  { body = "", headers, status }: MockS3.Answer,
  byteCount: number
): undefined => {
  response.writeHead(status, { ...headers, "content-length": body.length })
  response.write(Buffer.from(body).subarray(0, byteCount))
}

/**
 * Starts a server whose object "a" is `text`. `read` downloads it into `received`, and runs `afterChunk` each
 * time. A test breaks its connection there, so that it knows how many bytes have arrived.
 */
const setUp = Effect.fnUntraced(function* (behavior: MockS3.Behavior) {
  const s3 = yield* MockS3.start(behavior)
  s3.objects.set("a", Buffer.from(text))
  const store = yield* s3.open()
  const received: Array<string> = []
  const read = (afterChunk: () => void) =>
    Stream.runForEach(store.get("a"), (chunk) =>
      Effect.sync(() => {
        received.push(Buffer.from(chunk).toString())
        afterChunk()
      })
    )
  const breakConnection = () => void s3.calls.at(-1)!.response.destroy()
  return { breakConnection, read, received, s3 }
})

/** Sends only four bytes of the first answer. `answerRest` answers the requests for the rest. */
const breakFirst =
  (answerRest: MockS3.Behavior): MockS3.Behavior =>
  (call) =>
    call.headers.range === undefined ? sendStart(call, call.perform(), 4) : answerRest(call)

it.effect("a download that breaks after each byte delivers the whole object", () =>
  Effect.gen(function* () {
    const { breakConnection, read, received } = yield* setUp((call) => sendStart(call, call.perform(), 1))
    yield* read(breakConnection)
    expect(received.join("")).toBe(text)
  })
)

it.effect("a download that stalls continues after a minute", () =>
  Effect.gen(function* () {
    const { read, received } = yield* setUp(breakFirst((call) => call.perform()))
    const hasChunk = yield* Latch.make(false)
    const reader = yield* Effect.forkChild(read(() => void hasChunk.openUnsafe()))
    yield* hasChunk.await
    yield* TestClock.adjust("1 minute")
    yield* Fiber.join(reader)
    expect(received).toEqual(["0123", "456789"])
  })
)

it.effect("a download fails after three answers in a row without a new byte", () =>
  Effect.gen(function* () {
    const { breakConnection, read, s3 } = yield* setUp(
      breakFirst((call) => {
        sendStart(call, call.perform(), 0)
        call.response.flushHeaders()
        call.response.socket!.end()
        return undefined
      })
    )
    expect(yield* Effect.flip(read(breakConnection))).toMatchObject({ reason: "Unavailable" })
    expect(s3.calls).toHaveLength(1 + 3)
  })
)

it.effect.each([
  { situation: "the object was replaced", isReplaced: true, ignored: "", message: "has changed" },
  {
    situation: "the object was replaced, and the server ignores If-Match",
    isReplaced: true,
    ignored: "if-match",
    message: "has changed"
  },
  { situation: "the server ignores Range", isReplaced: false, ignored: "range", message: "not send the rest" }
])("a broken download fails without a wrong byte if $situation", ({ ignored, isReplaced, message }) =>
  Effect.gen(function* () {
    const { breakConnection, read, received, s3 } = yield* setUp(
      breakFirst((call) => {
        call.headers[ignored] = undefined
        return call.perform()
      })
    )
    const error = yield* Effect.flip(
      read(() => {
        if (isReplaced) s3.objects.set("a", Buffer.from("abcdefghij"))
        breakConnection()
      })
    )
    expect(error.reason).toBe("Unavailable")
    expect(error.message).toContain(message)
    expect(received).toEqual(["0123"])
  })
)

it.effect.each([
  { kind: "no", headers: {} },
  { kind: "a weak", headers: { etag: 'W/"a"' } }
])("a broken download is not continued if the object has $kind ETag", ({ headers }) =>
  Effect.gen(function* () {
    const { breakConnection, read, s3 } = yield* setUp((call) =>
      sendStart(call, { status: 200, headers, body: text }, 4)
    )
    expect(yield* Effect.flip(read(breakConnection))).toMatchObject({ reason: "Unavailable" })
    expect(s3.calls).toHaveLength(1)
  })
)
