/** The schedule as operators and readers see it: `effect-raft schedule`, `status`, and the routes behind them. */
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import * as Remote from "@effect-raft/dashboard/internal/Remote"
import { RaftNode, type ScheduledItem } from "@effect-raft/core/RaftNode"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Stream from "effect/Stream"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import { scenario, until } from "./Command.ts"
import * as Http from "./Http.ts"
import * as InProcess from "./InProcess.ts"
import { layerFailingJobs, Orders } from "./machines/Machines.ts"
import * as Serving from "./Serving.ts"

/** It is in the key, the payload and the error of the job. */
const card = "visa-secret"

/** Two nodes with one order, whose job has failed. Commands get only the URL of the follower. */
const start = Effect.gen(function* () {
  const places = yield* Serving.places(2)
  const members = Object.fromEntries(places.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
  const nodes = yield* Effect.forEach(
    places,
    Effect.fnUntraced(
      function* ({ directory, httpPort, id, url }) {
        const options = { nodeId: id, members, directory, http: `127.0.0.1:${httpPort}` }
        const node = NodeRaft.layer(Orders, { ...options, config: { electionTimeout: 2000 } })
        const app = Layer.fresh(Layer.provideMerge(Layer.merge(layerFailingJobs, Dashboard.layer), node))
        const context = yield* Layer.build(app)
        yield* Http.awaitReady(url)
        return { orders: Context.get(context, Orders), raft: Context.get(context, RaftNode), url }
      },
      Effect.provide(Logger.layer([]))
    ),
    { concurrency: 2 }
  )
  yield* nodes[0]!.orders.Place({ card })
  const [leader, follower] = (yield* nodes[0]!.raft.status).role === "Leader" ? nodes : nodes.toReversed()
  yield* until(Effect.map(leader!.raft.scheduled(), ([job]) => job!.attempts > 0))
  const run = (...args: ReadonlyArray<string>) =>
    Effect.map(InProcess.run([...args, "-e", follower!.url]), ({ code, errorLines, outputLines }) => ({
      code,
      text: [...outputLines, ...errorLines].join("\n")
    }))
  return { follower: follower!, leader: leader!, run }
})

scenario("an operator lists the schedule, sees why a job fails, and cancels what may be cancelled", () =>
  Effect.gen(function* () {
    const { run } = yield* start
    expect((yield* run("schedule", "list")).text.split("\n")).toEqual([
      expect.stringMatching(/^ID +MACHINE +KIND +NAME +DUE +KEY +FAILED +LAST ERROR$/),
      expect.stringMatching(/ app\/Orders +Job +Charge +\S+Z +charge visa-secret +\d+ .*was declined$/),
      expect.stringMatching(/ app\/Orders +Command +Close +\S+Z +- +-$/),
      expect.stringMatching(/ app\/Orders +Command +Close +\S+Z +- +-$/)
    ])
    const { text } = yield* run("status")
    expect(text).toMatch(/^app\/Orders +Active +0 +3 +\d+/m)
    expect(text).toMatch(
      /^failing jobs of app\/Orders: 1; attempt \d+ of Charge .*visa-secret was declined$/m
    )

    const listIds = (...flags: ReadonlyArray<string>) =>
      Effect.map(run("schedule", "list", "--json", ...flags), (ended) =>
        (JSON.parse(ended.text) as { readonly items: ReadonlyArray<ScheduledItem> }).items.map(({ id }) => id)
      )
    const [job = "", command, needed = ""] = yield* listIds()
    expect(yield* listIds("--limit", "2", "--machine", Orders.key)).toEqual([job, command])
    expect(yield* run("schedule", "cancel", job)).toEqual({ code: 0, text: `cancelled ${job}` })
    for (const [args, code, message] of [
      [["schedule", "cancel", job], 1, "The schedule has no item"],
      [["schedule", "cancel", needed], 2, "cannot be cancelled"],
      [["schedule", "list", "--machine", "Orders"], 2, "expected one of: app/Orders"],
      [["machine", "remove", "Orders", "--force"], 2, "expected one of: app/Orders"],
      [["machine", "remove", Orders.key], 2, "Give --dry-run"]
    ] as const) {
      const ended = yield* run(...args)
      expect([ended.code, ended.text]).toEqual([code, expect.stringContaining(message)])
    }
    expect(yield* listIds()).toEqual([command, needed])
    expect((yield* run("status")).text).not.toContain("failing")
  })
)

scenario("the routes that readers may use show a failing job without its key and error", () =>
  Effect.gen(function* () {
    const { follower, leader } = yield* start
    const get = (url: string) => Effect.map(Http.request("GET", url), ({ text }) => text)
    const report = JSON.stringify(yield* Stream.runHead(Remote.reports(leader.url)))
    for (const text of [
      yield* get(`${leader.url}/status`),
      yield* get(`${follower.url}/leader/activity?redacted`),
      report
    ]) {
      expect(text).toMatch(/"mostFailed":\{[^}]*"name":"Charge"/)
      expect(text).not.toContain(card)
    }
    expect(yield* get(`${leader.url}/metrics`)).not.toContain(card)
    expect(yield* get(`${follower.url}/leader/activity`)).toContain(`the card ${card} was declined`)
    expect((yield* Http.request("GET", `${follower.url}/schedule`)).status).toBe(421)
  }).pipe(Effect.provide(FetchHttpClient.layer))
)
