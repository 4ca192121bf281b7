/**
 * Tests how `effect-raft serve` takes a node's options from the JSON in the environment variable
 * RAFT_OPTIONS, and how flags override them. The CLI runs in the test's process, and gets the variable from a
 * `ConfigProvider`.
 */
import { expect } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import { scenario } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

/** Sets RAFT_OPTIONS to valid options for this node, with `overrides` added to them or replacing them. */
const withOptions = ({ directory, httpPort, id, peerPort }: Serving.NodeSpec, overrides: object) => {
  const options = {
    nodeId: id,
    directory,
    members: { [id]: `127.0.0.1:${peerPort}` },
    http: `127.0.0.1:${httpPort}`,
    ...overrides
  }
  return Effect.provideService(
    ConfigProvider.ConfigProvider,
    ConfigProvider.fromEnv({ env: { RAFT_OPTIONS: JSON.stringify(options) } })
  )
}

scenario(
  "a node that is configured only by RAFT_OPTIONS starts, and answers the lease reads that it enables",
  () =>
    Effect.gen(function* () {
      const spec = (yield* Serving.nodeSpecs(1))[0]!
      const config = { leaseReads: true, requestTimeout: "1 minute" }
      yield* InProcess.serve({ ...spec, flags: [] }).pipe(withOptions(spec, { config }))
      yield* Http.put(spec.url, "key", "value")
      expect((yield* Http.request("GET", `${spec.url}/kv/key?consistency=lease`)).text).toBe("value")
    })
)

/** Options and flags with which no node can start, and the message that `serve` must print. */
interface InvalidCase {
  readonly options?: object
  readonly flags?: ReadonlyArray<string>
  readonly message: RegExp
}

/** Expects for each case that `serve` prints only its message, and exits with 2, which means wrong usage. */
const expectRefused = Effect.fnUntraced(function* (cases: ReadonlyArray<InvalidCase>) {
  const spec = (yield* Serving.nodeSpecs(1))[0]!
  for (const { flags = [], message, options = {} } of cases) {
    const { code, errorLines } = yield* InProcess.run(["serve", ...flags]).pipe(withOptions(spec, options))
    expect({ code, errorLines }).toEqual({ code: 2, errorLines: [expect.stringMatching(message)] })
  }
})

scenario("a flag overrides RAFT_OPTIONS only if it is given", () => {
  // The heartbeat is too close to the election timeout, so the error message shows which values were used.
  const config = { electionTimeout: 70, heartbeatInterval: 60 }
  return expectRefused([
    { options: { config }, message: /\(60 ms\).*\(70 ms\)/ },
    { options: { config }, flags: ["--heartbeat=50"], message: /\(50 ms\).*\(70 ms\)/ },
    // With `insecure`, a node without TLS could have a member on another host.
    {
      options: { insecure: true },
      flags: ["--no-insecure", "--member=n1=db:1"],
      message: /n1=db:1 is not a loopback address/
    }
  ])
})

scenario("an invalid option or flag is reported in one line, with exit code 2", () =>
  expectRefused([
    {
      options: { clients: { adress: "a:1" } },
      message: /^effect-raft: RAFT_OPTIONS: clients.adress: .*mean address/
    },
    { options: { http: undefined }, message: /http.listen: missing/ },
    { options: { listen: "nowhere" }, message: /RAFT_OPTIONS: listen: / },
    { options: { clients: "nowhere" }, message: /RAFT_OPTIONS: clients.listen: / },
    { options: { groupId: "other" }, message: /expect the default group/ },
    {
      flags: ["--preferred-leader=n1", "--preferred-leader=n2", "--preferred-leader=n1"],
      message: /names n1 twice/
    },
    { options: { preferredLeader: ["n1", "n1"] }, message: /n1 is listed twice/ },
    { flags: ["--max-stop-delay=1000"], message: /needs --autopilot/ },
    { flags: ["--autopilot", "--max-stop-delay=30"], message: /milliseconds, from 1000/ }
  ])
)
