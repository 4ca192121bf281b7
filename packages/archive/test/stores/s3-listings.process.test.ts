/**
 * Tests that the S3 object store refuses an answer that has status 200, but is not a complete listing. If it
 * took one for an empty or a short listing, empty nodes could create a new cluster although the archive has
 * their data.
 *
 * A local HTTP server gives scripted answers. `tests/interop` has the tests with a real S3 server.
 */
import { once } from "node:events"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { listAll } from "../support/Archiving.ts"

// The parts of an answer to ListObjectsV2. The store under test has the bucket "b" and the prefix "shop".
const page = (body: string) =>
  `<?xml version="1.0"?><ListBucketResult><Name>b</Name>${body}</ListBucketResult>`
const object = (key: string) => `<Contents><Key>${key}</Key><Size>1</Size></Contents>`
const complete = "<IsTruncated>false</IsTruncated>"
const truncated = "<IsTruncated>true</IsTruncated>"
/** A valid first page, with the token with which to ask for the next one. */
const firstPage = page(`${truncated}<NextContinuationToken>t</NextContinuationToken>${object("shop/a")}`)

/** Lists all objects on a server that gives these answers in order, and then repeats the last one. */
const list = Effect.fnUntraced(function* (...answers: Array<string>) {
  vi.stubEnv("AWS_ACCESS_KEY_ID", "test")
  vi.stubEnv("AWS_SECRET_ACCESS_KEY", "test")
  // With a region, the store doesn't read the developer's AWS profile.
  vi.stubEnv("AWS_REGION", "us-east-1")
  const server = createServer((_, reply) => reply.end(answers.length > 1 ? answers.shift() : answers[0]))
  onTestFinished(() => {
    vi.unstubAllEnvs()
    server.close()
  })
  yield* Effect.promise(() => once(server.listen(0, "127.0.0.1"), "listening"))
  const { port } = server.address() as AddressInfo
  return yield* listAll(yield* ObjectStore.open(`s3://b/shop?endpoint=http://127.0.0.1:${port}`))
})

it.live("an empty listing is accepted", () =>
  Effect.gen(function* () {
    expect(yield* list(page(complete))).toEqual([])
  })
)

it.live("a listing with two pages returns the objects of both", () =>
  Effect.gen(function* () {
    expect(yield* list(firstPage, page(complete + object("shop/b")))).toMatchObject([
      { key: "a" },
      { key: "b" }
    ])
  })
)

it.live.each([
  ["an error", ["<Error><Code>InternalError</Code></Error>"]],
  ["an empty body", [""]],
  ["a proxy's page", ["<html><body>Back soon</body></html>"]],
  ["a list of buckets", ["<ListAllMyBucketsResult><Buckets></Buckets></ListAllMyBucketsResult>"]],
  ["XML that is cut off", [page(complete).replace("</ListBucketResult>", "")]],
  ["an object without a key", [page(`${complete}<Contents><Size>1</Size></Contents>`)]],
  ["the objects of another prefix", [page(complete + object("other/a"))]],
  ["a truncated list without a token", [page(truncated + object("shop/a"))]],
  ["pages that are not in order", [firstPage, page(complete + object("shop/0"))]],
  ["the same token again", [firstPage]],
  ["a proxy's page in place of the second page", [firstPage, "<html></html>"]]
] as const)("a listing that is answered with %s fails", ([, answers]) =>
  Effect.gen(function* () {
    expect(yield* Effect.flip(list(...answers))).toMatchObject({ reason: "Unavailable" })
  })
)
