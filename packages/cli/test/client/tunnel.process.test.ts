/**
 * The CLI behind a tunnel such as `ssh -L`: it can reach the endpoint that it is given, but none of the
 * addresses that the nodes advertise. To imitate that, two real nodes listen on 127.0.0.1, and advertise
 * 127.0.0.2.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario } from "../../../../tests/support/Command.ts"
import { awaitReady } from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"
import * as ExitCode from "../../src/ExitCode.ts"
import { statusAt } from "../../src/client/Operator.ts"

/** Starts a node that advertises addresses for clients at which it does not listen. */
const serveBehindTunnel = (spec: Serving.NodeSpec) =>
  InProcess.serve(spec, [
    ...Serving.clientsFlag(spec),
    ...["--clients-at", `127.0.0.2:${spec.clientsPort}`],
    ...["--http-url", `http://127.0.0.2:${spec.httpPort}`]
  ])

scenario("through a tunnel to either node, a subcommand works or says that it needs the leader", () =>
  Effect.gen(function* () {
    const specs = yield* Serving.nodeSpecs(2)
    yield* Effect.forEach(specs, serveBehindTunnel, { concurrency: 2 })
    for (const { url } of specs) yield* awaitReady(url)
    const firstStatus = yield* statusAt(specs[0]!.url)
    const [leader, follower] = firstStatus?.role === "Leader" ? specs : specs.toReversed()

    // These subcommands work at both nodes. `InProcess.run` fails the test if an exit code is not 0.
    for (const { id, url } of specs) {
      const run = (...args: ReadonlyArray<string>) => InProcess.run([...args, "-e", url])
      yield* run("put", "k", id)
      expect((yield* run("get", "k")).bytes.toString()).toBe(id)
      yield* run("schedule", "list")
      // Only at the follower does the list of members come with a warning.
      const { errorLines } = yield* run("member", "list")
      expect(errorLines.join().includes("may be outdated")).toBe(id === follower!.id)
    }

    // These need the leader, so at the follower they fail and name the leader's URL. `member add` is given an
    // existing member: if it trusted the follower's status, it would report that there is nothing to do.
    for (const args of [["transfer"], ["member", "add", `${leader!.id}=127.0.0.1:${leader!.peerPort}`]]) {
      const { code, errorLines } = yield* InProcess.run([...args, "-e", follower!.url, "--timeout", "3000"])
      expect(code).toBe(ExitCode.unavailable)
      expect(errorLines.join()).toMatch(new RegExp(`needs the leader.* http://127.0.0.2:${leader!.httpPort}`))
    }
  })
)
