/** Tests the uploads and deletions of the S3 object store, on a mock that behaves as various providers do. */
import crypto, { hash } from "node:crypto"
import { syncBuiltinESMExports } from "node:module"
import { describe, expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as TestConsole from "effect/testing/TestConsole"
import * as Requests from "../../src/internal/archiver/Requests.ts"
import * as MockS3 from "../support/MockS3.ts"

const small = Buffer.from("small")
/** One byte more than a part, so it is uploaded in two. */
const large = Buffer.alloc(8 * 1024 * 1024 + 1, "large")

describe.each([
  { size: "small", bytes: small, lastStep: "PUT" },
  { size: "large", bytes: large, lastStep: "Complete" }
])("a $size object", ({ bytes, lastStep }) => {
  const content = Stream.succeed(bytes)

  it.effect("is stored in a bucket with Object Lock, which requires a checksum", () =>
    Effect.gen(function* () {
      const s3 = yield* MockS3.start(({ body, headers, operation, perform }) =>
        ["PUT", "Part"].includes(operation) && headers["content-md5"] !== hash("md5", body, "base64")
          ? MockS3.refuse(400, "InvalidRequest")
          : perform()
      )
      yield* (yield* s3.open()).put("a", content)
      expect(s3.objects.get("a")?.equals(bytes)).toBe(true)
    })
  )

  it.effect.each([501, 400])("is stored, and then kept, if conditional writes get the status %i", (status) =>
    Effect.gen(function* () {
      const s3 = yield* MockS3.start(({ headers, perform }) =>
        "if-none-match" in headers ? MockS3.refuse(status, "NotImplemented") : perform()
      )
      const store = yield* s3.open()
      yield* store.put("a", content)
      // The first store knows what the server lacks, and a new one has to find out.
      for (const writer of [store, yield* s3.open()])
        yield* writer.put("a", Stream.succeed(Buffer.alloc(bytes.length)))

      expect(s3.objects.get("a")?.equals(bytes)).toBe(true)
      expect(s3.uploads.size).toBe(0)
      expect(s3.calls.filter(({ headers }) => "if-none-match" in headers)).toHaveLength(2)
      expect((yield* TestConsole.logLines).join()).toContain("has no conditional writes")
    })
  )

  it.effect.each([
    ["an error", MockS3.errorXml("InternalError")],
    ["an error and a line break", `${MockS3.errorXml("InternalError")}\n`],
    ["only spaces", "   "],
    ["only an XML declaration", `<?xml version="1.0"?>\n `]
  ])("does not count as stored if the status 200 comes with %s", ([, body]) =>
    Effect.gen(function* () {
      const s3 = yield* MockS3.start(({ operation, perform }) =>
        operation === lastStep ? { status: 200, body: body! } : perform()
      )
      expect(yield* Effect.flip((yield* s3.open()).put("a", content))).toMatchObject({
        reason: "Unavailable"
      })
      expect(s3.uploads.size).toBe(0)
    })
  )

  it.effect("counts as stored if the answer lacks an ETag, but the object exists", () =>
    Effect.gen(function* () {
      const s3 = yield* MockS3.start(({ operation, perform }) => {
        const answer = perform()
        return operation === lastStep ? { status: 200, body: "<CompleteMultipartUploadResult/>" } : answer
      })
      yield* (yield* s3.open()).put("a", content)
      expect(s3.objects.get("a")?.equals(bytes)).toBe(true)
      expect(yield* TestConsole.logLines).toEqual([])
    })
  )
})

it.effect("an upload goes without a checksum if Node refuses MD5, as it does in FIPS mode", () =>
  Effect.gen(function* () {
    const s3 = yield* MockS3.start(() => ({ status: 200, headers: { etag: '"a"' } }))
    const store = yield* s3.open()
    const spy = vi.spyOn(crypto, "hash").mockImplementation(() => {
      throw new Error("Digest method md5 is not supported")
    })
    syncBuiltinESMExports()
    onTestFinished(() => {
      spy.mockRestore()
      syncBuiltinESMExports()
    })
    yield* store.put("a", Stream.succeed(small))
    expect(s3.calls.map(({ headers }) => headers["content-md5"])).toEqual([undefined])
  })
)

describe("a backup whose parts the server is joining", () => {
  /** Uploads a backup as the archiver does, until the server has begun to answer its completion. */
  const startBackup = Effect.gen(function* () {
    const completing = yield* Deferred.make<MockS3.Call>()
    const s3 = yield* MockS3.start((call) => {
      if (call.operation !== "Complete") return call.perform()
      call.response.writeHead(200).write(" ")
      Deferred.doneUnsafe(completing, Effect.succeed(call))
      return undefined
    })
    const upload = yield* Effect.forkChild(
      Requests.make(yield* s3.open()).putStream("a", Stream.succeed(large))
    )
    return { s3, upload, completion: yield* Deferred.await(completing) }
  })

  it.effect("is stored if that takes 14 minutes", () =>
    Effect.gen(function* () {
      const { completion, upload } = yield* startBackup
      yield* TestClock.adjust("14 minutes")
      completion.response.end(completion.perform().body)
      expect(yield* Fiber.join(upload)).toBe(large.length)
    })
  )

  it.effect("fails after 15 minutes, and its parts are removed", () =>
    Effect.gen(function* () {
      const { s3, upload } = yield* startBackup
      yield* TestClock.adjust("15 minutes")
      expect((yield* Effect.flip(Fiber.join(upload))).message).toContain("within 15 minutes")
      expect(s3.uploads.size).toBe(0)
    })
  )
})

it.effect("a deletion succeeds if the server reports a missing object, but not a missing bucket", () =>
  Effect.gen(function* () {
    const codes = ["NoSuchKey", "NoSuchBucket"]
    const store = yield* (yield* MockS3.start(() => MockS3.refuse(404, codes.shift()!))).open()
    yield* store.delete("a")
    expect(yield* Effect.flip(store.delete("a"))).toMatchObject({ reason: "Misconfigured" })
  })
)
