/** `effect-raft status` when a node does not answer. */
import * as NodeNet from "node:net"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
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

scenario("status does not advise against restarts because of a dead learner", () =>
  Effect.gen(function* () {
    const [voter, learner] = yield* Serving.places(2)
    const alone = voter!.flags.slice(0, voter!.flags.indexOf("--member") + 2)
    // With the autopilot, a sole member would wait for ten seconds before it creates the cluster.
    yield* Effect.scoped(
      Effect.andThen(InProcess.serve({ ...voter!, flags: alone }), Http.awaitReady(voter!.url))
    )
    yield* InProcess.serve({ ...voter!, flags: [...alone, "--autopilot"] })
    yield* Http.awaitReady(voter!.url)
    yield* InProcess.run([
      "member",
      "add",
      `n2=127.0.0.1:${learner!.peerPort}`,
      "--learner",
      "-e",
      voter!.url
    ])
    const { code, outputLines } = yield* InProcess.run(["status", "-e", voter!.url])
    expect([code, outputLines.join("\n")]).toEqual([0, expect.stringContaining("Autopilot: nothing to do")])
  })
)
