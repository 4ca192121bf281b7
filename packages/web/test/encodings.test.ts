/**
 * Tests that the HTTP handlers refuse input that is compressed or not UTF-8, instead of passing on a garbled
 * text. They are called without a network, in front of a state machine whose methods return the text that
 * they have got.
 */
import * as Caller from "@effect-raft/core/Caller"
import { expect, it } from "@effect/vitest"
import { Effect, Schema, Stream } from "effect"
import { HttpServerRequest } from "effect/http"
import { gzipSync } from "node:zlib"
import * as Admission from "../src/internal/Admission.ts"
import * as HttpHandlers from "../src/internal/HttpHandlers.ts"
import type * as WebCalls from "../src/internal/WebCalls.ts"

const echo = { payload: { text: Schema.String }, success: Schema.String }
const contract = { commands: { Add: echo }, queries: { Find: echo } }
const getText = ({ text }: { readonly text: string }) => Effect.succeed(text)
const service = { Add: getText, Find: getText } as unknown as WebCalls.Service

/** Returns the handler's answer, or its error. */
const handle = Effect.fnUntraced(function* (name: "Add" | "Find", request: Request) {
  const admission = Admission.make({
    caller: () => Effect.die("unused"),
    origins: undefined,
    limits: Admission.defaultLimits,
    maxAgeMillis: 1000,
    scope: yield* Effect.scope,
    awaitSlice: Effect.void,
    awaitBodySlice: Effect.void
  })
  return yield* HttpHandlers.make(contract, service, admission)[name]!(Caller.web(null)).pipe(
    Effect.catch(Effect.succeed),
    Effect.provideService(HttpServerRequest.HttpServerRequest, HttpServerRequest.fromWeb(request)),
    Effect.provideService(
      HttpServerRequest.ParsedSearchParams,
      HttpServerRequest.searchParamsFromURL(new URL(request.url))
    )
  )
})

const refusal = { status: 400, outcome: "none", message: expect.stringContaining("UTF-8") as unknown }

// A small body with a declared length is read in one piece, and any other as a stream.
it.effect.each([{ declaresLength: true }, { declaresLength: false }])(
  "a command is refused in ISO-8859-1, and arrives intact in UTF-8: %j",
  ({ declaresLength }) =>
    Effect.gen(function* () {
      const post = (bytes: Uint8Array) => {
        const headers = {
          "content-type": "application/json",
          ...(declaresLength && { "content-length": `${bytes.length}` })
        }
        // Each chunk has one byte, so that the chunks split every letter that has several.
        const chunks = Stream.rechunk(
          Stream.fromIterable(Array.from(bytes, (byte) => Uint8Array.of(byte))),
          1
        )
        const options = { method: "POST", headers, body: Stream.toReadableStream(chunks), duplex: "half" }
        return handle("Add", new Request("http://notes/Add", options))
      }
      expect(yield* post(Buffer.from('{"text":"José"}', "latin1"))).toMatchObject(refusal)
      // A byte order mark is dropped, and a U+FFFD that the client has meant is kept.
      expect(yield* post(Buffer.from('\uFEFF{"text":"José 😀 \uFFFD"}'))).toBe("José 😀 \uFFFD")
    })
)

it.effect("a compressed command is refused with 415", () =>
  Effect.gen(function* () {
    const headers = { "content-type": "application/json", "content-encoding": "gzip" }
    const request = new Request("http://notes/Add", {
      method: "POST",
      headers,
      body: gzipSync('{"text":"a"}')
    })
    expect(yield* handle("Add", request)).toMatchObject({ status: 415, outcome: "none" })
  })
)

it.effect("a query's parameter is refused in ISO-8859-1, and arrives intact in UTF-8", () =>
  Effect.gen(function* () {
    const find = (text: string) => handle("Find", new Request(`http://notes/Find?text=${text}`))
    expect(yield* find("Jos%E9")).toMatchObject(refusal)
    expect(yield* find("Jos%C3%A9+100%")).toBe("José 100%")
  })
)
