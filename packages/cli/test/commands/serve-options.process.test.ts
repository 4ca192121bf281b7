/** `serve` with options from RAFT_OPTIONS. */
import { expect } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import { scenario } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

const withOptions = ({ directory, httpPort, id, peerPort }: Serving.NodeSpec, more: object) => {
  const options = {
    nodeId: id,
    directory,
    members: { [id]: `127.0.0.1:${peerPort}` },
    http: `127.0.0.1:${httpPort}`,
    ...more
  }
  return Effect.provideService(
    ConfigProvider.ConfigProvider,
    ConfigProvider.fromEnv({ env: { RAFT_OPTIONS: JSON.stringify(options) } })
  )
}

scenario("a node runs without flags, and answers lease reads", () =>
  Effect.gen(function* () {
    const place = (yield* Serving.nodeSpecs(1))[0]!
    const config = { leaseReads: true, requestTimeout: "1 minute" }
    yield* InProcess.serve({ ...place, flags: [] }).pipe(withOptions(place, { config }))
    yield* Http.put(place.url, "key", "value")
    expect((yield* Http.request("GET", `${place.url}/kv/key?consistency=lease`)).text).toBe("value")
  })
)

scenario("only given flags override the variable, and a mistake is one line with exit code 2", () =>
  Effect.gen(function* () {
    const place = (yield* Serving.nodeSpecs(1))[0]!
    const config = { electionTimeout: 70, heartbeatInterval: 60 }
    for (const [more, flags, message] of [
      [{ config }, [], /\(60 ms\).*\(70 ms\)/],
      [{ config }, ["--heartbeat=50"], /\(50 ms\).*\(70 ms\)/],
      [{ insecure: true }, ["--no-insecure", "--member=n1=db:1"], /n1=db:1 is not an address of this host/],
      [{ clients: { adress: "a:1" } }, [], /^effect-raft: RAFT_OPTIONS: clients.adress: .*mean address/],
      [{ http: undefined }, [], /http.listen: missing/],
      [{ listen: "nowhere" }, [], /RAFT_OPTIONS: listen: /],
      [{ clients: "nowhere" }, [], /RAFT_OPTIONS: clients.listen: /],
      [{ groupId: "other" }, [], /expect the default group/],
      [{}, ["--preferred-leader=n1", "--preferred-leader=n2", "--preferred-leader=n1"], /names n1 twice/],
      [{ preferredLeader: ["n1", "n1"] }, [], /n1 is listed twice/],
      [{}, ["--max-stop-delay=1"], /needs --autopilot/]
    ] as const) {
      const { code, errorLines } = yield* InProcess.run(["serve", ...flags]).pipe(withOptions(place, more))
      expect({ code, errorLines }).toEqual({ code: 2, errorLines: [expect.stringMatching(message)] })
    }
  })
)
