/** `effect-raft status` at a node that does not answer. */
import * as NodeNet from "node:net"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

scenario("status waits for a silent node as long as --timeout says", () =>
  Effect.gen(function* () {
    const [place] = yield* Serving.places(1)
    yield* Effect.acquireRelease(
      Effect.callback<NodeNet.Server>((resume) => {
        const server = NodeNet.createServer((socket) => socket.resume())
        server.listen(place!.httpPort, "127.0.0.1", () => resume(Effect.succeed(server)))
      }),
      (server) => Effect.sync(() => server.close())
    )
    const { code, errorLines } = yield* InProcess.run(["status", "-e", place!.url, "--timeout", "1200"])
    expect([code, errorLines[0]]).toEqual([3, expect.stringMatching(/no answer within 1200 ms$/)])
  })
)
