/**
 * Tests how operators see and change the lanes of jobs, with `effect-raft schedule` and `status`, and through
 * the HTTP routes behind them. The nodes and the CLI run in the test's process, with real files and sockets.
 */
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import * as Remote from "@effect-raft/dashboard/internal/Remote"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Stream from "effect/Stream"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as ExitCode from "../../src/ExitCode.ts"
import * as FakeServer from "../support/FakeServer.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import { scenario, until } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import { layerLanes, Tenants } from "../../../../tests/support/fixtures/machines/Tenants.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

/** A key with characters that mean something in a URL or to a terminal, and how the CLI shows it. */
const odd = { key: "a&name=b +%#\u001B[2J\n\u202E", shown: String.raw`"a&name=b +%#\u001b[2J\n\u202e"` }

/** Starts two nodes with `Tenants`. `run` gives the CLI only the follower's URL. */
const start = Effect.gen(function* () {
  const specs = yield* Serving.nodeSpecs(2)
  const members = Object.fromEntries(specs.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
  const nodes = yield* Effect.forEach(
    specs,
    Effect.fnUntraced(
      function* ({ directory, httpPort, id, url }) {
        const options = { nodeId: id, members, directory, http: `127.0.0.1:${httpPort}` }
        const node = NodeRaft.layer(Tenants, { ...options, config: LongTimeouts.config })
        const app = Layer.fresh(Layer.provideMerge(Layer.merge(layerLanes, Dashboard.layer), node))
        const context = yield* Layer.build(app)
        yield* Http.awaitReady(url)
        return { tenants: Context.get(context, Tenants), raft: Context.get(context, RaftNode), url }
      },
      Effect.provide(Logger.layer([]))
    ),
    { concurrency: 2 }
  )
  const [leader, follower] = (yield* nodes[0]!.raft.status).role === "Leader" ? nodes : nodes.toReversed()
  const { raft, tenants } = leader!
  const run = (...args: ReadonlyArray<string>) =>
    Effect.map(InProcess.run([...args, "-e", follower!.url]), ({ code, errorLines, outputLines }) => ({
      code,
      text: [...outputLines, ...errorLines].join("\n")
    }))
  return {
    follower: follower!,
    leader: leader!,
    run,
    /** Runs a subcommand of `schedule` for one lane. */
    inLane: (lane: string, ...args: ReadonlyArray<string>) =>
      run("schedule", ...args, "--name", "Notify", "--lane", lane),
    send: (lanes: ReadonlyArray<string>, isBroken = false) =>
      Effect.forEach(lanes, (tenant) => tenants.Send({ tenant, isBroken })),
    /** Waits until the leader has exactly these jobs, each written as its lane and its state. */
    awaitJobs: (...expected: ReadonlyArray<string>) =>
      until(
        Effect.map(
          raft.scheduled(),
          (items) =>
            items
              .map(({ lane, state }) => `${lane} ${state}`)
              .toSorted()
              .join() === expected.toSorted().join()
        )
      )
  }
})

scenario("through a follower, an operator sees lanes and throttled jobs, and filters by lane", () =>
  Effect.gen(function* () {
    const { awaitJobs, follower, inLane, run, send } = yield* start
    yield* send(["acme", "acme", "", odd.key])
    yield* awaitJobs("acme Running", "acme Throttled", " Running", `${odd.key} Running`)

    const rows = (yield* run("schedule", "list")).text.split("\n")
    expect(rows).toEqual([
      expect.stringMatching(/ NAME +LANE +STATE /),
      expect.stringMatching(/ Notify +acme +running /),
      expect.stringMatching(/ Notify +acme +throttled /),
      expect.stringMatching(/ Notify +"" +running /),
      expect.stringContaining(` ${odd.shown} `)
    ])
    const idOf = (row: string) => row.split(" ")[0]!
    const listedIds = ({ text }: { readonly text: string }) => text.split("\n").slice(1).map(idOf)
    const [first, second, keyless, oddOne] = rows.slice(1).map(idOf)
    expect((yield* run("schedule", "show", second!)).text).toContain("lane: acme\nstate: throttled")
    expect(listedIds(yield* run("schedule", "list", "--state", "throttled"))).toEqual([second])
    expect(listedIds(yield* inLane("acme", "list"))).toEqual([first, second])
    expect(listedIds(yield* inLane("", "list"))).toEqual([keyless])
    expect(listedIds(yield* inLane(odd.key, "list"))).toEqual([oddOne])

    // The dashboard of a follower gets its list from the leader too.
    const { text } = yield* Http.request("GET", `${follower.url}/leader/schedule?state=Throttled`)
    expect(JSON.parse(text)).toMatchObject({ items: [{ id: second, lane: "acme" }] })
  })
)

scenario("a paused lane waits while another runs, and only operators see its key", () =>
  Effect.gen(function* () {
    const { awaitJobs, inLane, leader, run, send } = yield* start
    const secret = "secret-tenant"
    expect((yield* inLane(secret, "pause")).text).toBe(`paused the lane ${secret} of Notify`)
    expect((yield* inLane(odd.key, "pause")).text).toBe(`paused the lane ${odd.shown} of Notify`)
    yield* send([secret, "acme"])
    yield* awaitJobs(`${secret} Pending`, "acme Running")
    expect((yield* inLane(secret, "list")).text).toContain("pending (paused)")
    expect((yield* run("status")).text).toContain(
      `paused lanes of Notify in app/Tenants: ${secret}, ${odd.shown}`
    )

    const get = (path: string) => Effect.map(Http.request("GET", leader.url + path), ({ text }) => text)
    const report = JSON.stringify(yield* Stream.runHead(Remote.reports(leader.url)))
    for (const text of [yield* get("/status"), yield* get("/activity?redacted"), report]) {
      expect(text).toContain('"pausedLanes":[{"name":"Notify","lane":null}')
      expect(text).not.toMatch(/secret-tenant|acme/)
    }

    yield* inLane(secret, "resume")
    yield* awaitJobs(`${secret} Running`, "acme Running")
  }).pipe(Effect.provide(FetchHttpClient.layer))
)

scenario("resume says what stays paused, and fails for a lane that was not paused", () =>
  Effect.gen(function* () {
    const { inLane, run } = yield* start
    expect(yield* run("schedule", "resume")).toEqual({ code: 0, text: "nothing is paused" })
    yield* inLane("acme", "pause")
    yield* run("schedule", "pause")
    expect(yield* run("schedule", "resume")).toEqual({
      code: 0,
      text: "resumed all items, except for paused lanes\nstill paused lanes of Notify in app/Tenants: acme"
    })
    const misspelt = yield* inLane("acne", "resume")
    expect(misspelt.code).toBe(ExitCode.failed)
    expect(misspelt.text).toContain(
      "the lane acne of Notify was not paused\nstill paused lanes of Notify in app/Tenants: acme"
    )
    const { text } = yield* inLane("acme", "resume", "--json")
    expect(JSON.parse(text)).toEqual({ paused: false, resumed: true, stillPaused: [] })
  })
)

scenario("resume claims no effect if the leader's release does not report one", () =>
  Effect.gen(function* () {
    const { leader } = yield* start
    const oldLeader = yield* FakeServer.start(({ url }) => {
      const { pathname } = new URL(url)
      return pathname === "/schedule/resume" ? Response.json({ paused: false }) : fetch(leader.url + pathname)
    })
    const args = ["schedule", "resume", "--name", "Notify", "--lane", "acme", "-e", oldLeader]
    const { code, outputLines } = yield* InProcess.run(args)
    expect([code, outputLines]).toEqual([0, [expect.stringContaining("does not report the effect")]])
  })
)

scenario("retrying and cancelling a lane leaves the other lanes alone", () =>
  Effect.gen(function* () {
    const { awaitJobs, inLane, run, send } = yield* start
    yield* send(["acme", "acme", "zeta"], true)
    yield* awaitJobs("acme Failed", "acme Failed", "zeta Failed")
    expect((yield* inLane("acme", "retry", "--json")).text).toBe('{"count":2}')
    yield* awaitJobs("acme Failed", "acme Failed", "zeta Failed")

    // With --failed, the running and the throttled job stay.
    yield* send(["acme", "acme"])
    expect((yield* inLane("acme", "cancel", "--failed", "--json")).text).toBe('{"count":2}')
    yield* awaitJobs("acme Running", "acme Throttled", "zeta Failed")

    // None of these requests changes anything.
    for (const subcommand of ["list", "pause", "resume", "retry", "cancel"]) {
      const { code, text } = yield* run("schedule", subcommand, "--lane", "acme")
      expect([code, text]).toEqual([ExitCode.usage, expect.stringContaining("--lane needs --name")])
    }
    expect((yield* inLane("acme", "cancel", "1.0")).code, "an id and a lane").toBe(ExitCode.usage)
    expect((yield* inLane("", "cancel")).code, "an empty key is a lane too").toBe(ExitCode.failed)

    expect((yield* inLane("acme", "cancel")).text).toBe("jobs that were cancelled: 2")
    yield* awaitJobs("zeta Failed")
  })
)
