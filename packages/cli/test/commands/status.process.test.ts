/** `effect-raft status` when a node does not answer, or has problems. */
import * as NodeNet from "node:net"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import manifest from "../../../node/package.json" with { type: "json" }
import { scenario } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

scenario("status waits for a silent node as long as --timeout says", () =>
  Effect.gen(function* () {
    const [place] = yield* Serving.nodeSpecs(1)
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
    const [voter, learner] = yield* Serving.nodeSpecs(2)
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

scenario("status shows the nodes' problems and differing election timeouts, and still exits with 0", () =>
  Effect.gen(function* () {
    const [first, second, third] = yield* Serving.nodeSpecs(3, [])
    const serve = (place: typeof first, millis: number) =>
      InProcess.serve({
        ...place!,
        flags: [...place!.flags, "--election-timeout", `${millis}`, "--request-timeout", "10000"]
      })
    const status = (...flags: Array<string>) => InProcess.run(["status", "-e", first!.url, ...flags])
    yield* Effect.all([serve(first, 2000), serve(second, 2000)], { concurrency: 2 })
    yield* Effect.scoped(
      Effect.gen(function* () {
        yield* serve(third, 3000)
        for (const place of [first, second, third]) yield* Http.awaitReady(place!.url)
        const { code, errorLines, outputLines } = yield* status("--json")
        expect([
          code,
          (JSON.parse(outputLines.join("\n")) as Array<{ status: unknown }>)[0]?.status
        ]).toMatchObject([0, { version: manifest.version, timeouts: { electionMillis: 2000 } }])
        expect(errorLines.join("\n")).toMatch(/the election timeouts differ.*n2 has 2000 ms, n3 has 3000 ms/)
      })
    )
    const cut = /n1 reports: No connection with n3 at .*ECONNREFUSED.* \(\d+ s ago\)/
    const { code, errorLines } = yield* Effect.repeat(status(), {
      until: ({ errorLines: lines }) => cut.test(lines.join("\n")),
      schedule: Schedule.spaced("250 millis")
    })
    expect([code, errorLines.join("\n")]).toEqual([0, expect.not.stringContaining("timeouts differ")])
  })
)
