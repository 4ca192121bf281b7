/**
 * Tests what `effect-raft status` reports when a node does not answer, or has problems. The CLI and the nodes
 * run in the test's process, with real files, sockets and time.
 *
 * `Serving.nodeSpecs` only plans the ports, directories and flags of nodes. `InProcess.serve` starts one, and
 * stops it when the Scope closes.
 */
import * as NodeNet from "node:net"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as Remote from "@effect-raft/dashboard/internal/Remote"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import manifest from "../../../node/package.json" with { type: "json" }
import { scenario } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

/** The exit code of `status` if no node has answered. */
const unavailable = 3

/** Accepts connections and reads their requests, but never answers. */
const listenSilently = (port: number) =>
  Effect.acquireRelease(
    Effect.callback<NodeNet.Server>((resume) => {
      const server = NodeNet.createServer((socket) => socket.resume())
      server.listen(port, "127.0.0.1", () => resume(Effect.succeed(server)))
    }),
    (server) => Effect.sync(() => server.close())
  )

scenario("status waits for a silent node as long as --timeout says", () =>
  Effect.gen(function* () {
    const { httpPort, url } = (yield* Serving.nodeSpecs(1))[0]!
    yield* listenSilently(httpPort)

    // The default timeout is 1000 ms.
    const startMillis = performance.now()
    const { code, errorLines } = yield* InProcess.run(["status", "-e", url, "--timeout", "1200"])
    const waitedMillis = performance.now() - startMillis

    expect(code).toBe(unavailable)
    expect(errorLines[0]).toMatch(/no answer within 1200 ms$/)
    // The bound is a little below the timeout, because a timer can fire slightly early.
    expect(waitedMillis).toBeGreaterThan(1150)
  })
)

// The dashboard and `status` check their callers with stale reads, which a node must answer without a leader.
scenario("status, the dashboard and stale reads work on a node that has restarted without its majority", () =>
  Effect.gen(function* () {
    const specs = yield* Serving.nodeSpecs(2)
    const alone = specs[0]!
    const client = (...args: ReadonlyArray<string>) => InProcess.run([...args, "-e", alone.url])
    const nodes = yield* Effect.forEach(specs, (spec) => InProcess.serve(spec), { concurrency: 2 })
    yield* client("put", "k", "v")
    // This read makes sure that the write has been applied before the nodes stop.
    yield* client("get", "k")
    for (const node of nodes) yield* node.stop

    // `InProcess.serve` waits until the node is ready, which it never becomes without a majority.
    yield* Effect.forkScoped(InProcess.serve(alone))
    yield* Http.awaitListening(alone.url)

    const stale = yield* client("get", "k", "--consistency", "stale")
    expect(stale.bytes.toString()).toBe("v")
    const status = yield* client("status", ...LongTimeouts.clientFlags)
    expect(status.code).toBe(0)
    expect(status.outputLines.join("\n")).toMatch(/n1 +voter .* NoLeader/)
    const report = yield* Stream.runHead(Remote.reports(alone.url)).pipe(
      Effect.provide(FetchHttpClient.layer)
    )
    expect(Option.getOrThrow(report).keys).toBe(1)
  })
)

// The _autopilot_ changes the members without an operator. While a voter is unreachable, the autopilot's line
// in the report says not to restart other nodes. A learner is no reason for that, because no majority needs
// it.
scenario("status does not advise against restarts because of an unreachable learner", () =>
  Effect.gen(function* () {
    const specs = yield* Serving.nodeSpecs(2)
    const voter = specs[0]!
    const learner = specs[1]!
    // The flags end with `--member n1=… --member n2=…`. Cut them after the first, so that n1 is the only
    // member.
    const soleMemberFlags = voter.flags.slice(0, voter.flags.indexOf("--member") + 2)

    // Create the cluster without the autopilot, with which a sole member would first wait for ten seconds.
    // Then restart the node with the autopilot.
    yield* Effect.scoped(
      Effect.andThen(InProcess.serve({ ...voter, flags: soleMemberFlags }), Http.awaitReady(voter.url))
    )
    yield* InProcess.serve({ ...voter, flags: [...soleMemberFlags, "--autopilot"] })
    yield* Http.awaitReady(voter.url)

    // Add a learner that is never started.
    yield* InProcess.run(["member", "add", `n2=127.0.0.1:${learner.peerPort}`, "--learner", "-e", voter.url])

    // The advice would appear in place of this line.
    const { code, outputLines } = yield* InProcess.run(["status", "-e", voter.url])
    expect(code).toBe(0)
    expect(outputLines.join("\n")).toContain("Autopilot: nothing to do")
  })
)

scenario("status warns of differing election timeouts and of a lost connection, and still exits with 0", () =>
  Effect.gen(function* () {
    // The specs get no timeout flags, because `serve` below adds them.
    const specs = yield* Serving.nodeSpecs(3, [])
    const [n1, n2, n3] = specs as [Serving.NodeSpec, Serving.NodeSpec, Serving.NodeSpec]
    const serve = (spec: Serving.NodeSpec, electionMillis: number) =>
      InProcess.serve(spec, ["--election-timeout", `${electionMillis}`, "--request-timeout", "10000"])
    const status = (...flags: Array<string>) => InProcess.run(["status", "-e", n1.url, ...flags])
    yield* Effect.all([serve(n1, 2000), serve(n2, 2000)], { concurrency: 2 })

    // n3 runs only in this Scope, and has a longer election timeout than the others.
    yield* Effect.scoped(
      Effect.gen(function* () {
        yield* serve(n3, 3000)
        for (const { url } of specs) yield* Http.awaitReady(url)
        const { code, errorLines, outputLines } = yield* status("--json")
        const [answerOfN1] = JSON.parse(outputLines.join("\n")) as Array<{ status: unknown }>
        expect(code).toBe(0)
        expect(answerOfN1?.status).toMatchObject({
          version: manifest.version,
          timeouts: { electionMillis: 2000 }
        })
        expect(errorLines.join("\n")).toMatch(/the election timeouts differ.*n2 has 2000 ms, n3 has 3000 ms/)
      })
    )

    // n3 has stopped. Wait until n1 reports that. The nodes that still answer have the same election timeout.
    const lostConnection = /n1 reports: No connection with n3 at .*ECONNREFUSED.* \(\d+ s ago\)/
    const { code, errorLines } = yield* Effect.repeat(status(), {
      until: (ended) => lostConnection.test(ended.errorLines.join("\n")),
      schedule: Schedule.spaced("250 millis")
    })
    expect(code).toBe(0)
    expect(errorLines.join("\n")).not.toContain("timeouts differ")
  })
)
