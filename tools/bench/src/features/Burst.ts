/**
 * Sends many requests at once on one stream of etcd's API, for `Jobs.ts`. `EtcdClient` would write them one
 * at a time, so the server would never see a burst.
 */
import * as Methods from "@effect-raft/etcd/internal/protocol/Methods"
import { frame } from "@effect-raft/etcd/internal/server/GrpcMessages"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Http2 from "node:http2"
import { BenchFailed } from "../Scenario.ts"

/** gRPC puts a compression flag of 1 byte and a length of 4 bytes before each message. */
const prefixBytes = 5

/**
 * Opens a stream of the method `name` at `address`, sends the requests, and returns as many responses,
 * undecoded. Fails if the stream ends before that. Otherwise it stays open until the scope closes.
 */
export const send = Effect.fnUntraced(function* <Name extends Methods.NameOf<"Duplex">>(
  address: string,
  name: Name,
  requests: ReadonlyArray<Methods.RequestInit<Name> & object>
): Effect.fn.Return<ReadonlyArray<Uint8Array>, BenchFailed, Scope.Scope> {
  const body = frame(requests.map((request) => Methods.any(name).request().encode(request)))
  const session = yield* Effect.acquireRelease(
    Effect.sync(() => Http2.connect(`http://${address}`)),
    (opened) => Effect.sync(() => opened.destroy())
  )
  return yield* Effect.callback<ReadonlyArray<Uint8Array>, BenchFailed>((resume) => {
    const responses: Array<Uint8Array> = []
    /** The bytes that have arrived after the last complete response. */
    let rest: Buffer = Buffer.alloc(0)
    const receive = (chunk: Buffer) => {
      rest = Buffer.concat([rest, chunk])
      while (rest.length >= prefixBytes) {
        const end = prefixBytes + rest.readUInt32BE(1)
        if (rest.length < end) break
        responses.push(rest.subarray(prefixBytes, end))
        rest = rest.subarray(end)
      }
      if (responses.length >= requests.length) resume(Effect.succeed(responses))
    }
    const fail = (problem: string) => {
      const message = `${name}: ${problem} after ${responses.length} of ${requests.length} responses`
      resume(Effect.fail(new BenchFailed({ message })))
    }
    session.on("error", (error: Error) => fail(error.message))
    session
      .request({
        ":method": "POST",
        ":path": Methods.pathOf(name),
        "content-type": "application/grpc",
        te: "trailers"
      })
      .on("data", receive)
      .on("error", (error: Error) => fail(error.message))
      .on("end", () => fail("the server ended the stream"))
      .write(body)
  })
})
