/** Three `serve` processes with the autopilot, a writer, and no `member` command that changes anything. */
import * as NodeFs from "node:fs"
import { Status } from "@effect-raft/node/Admin"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Acknowledged from "../support/Acknowledged.ts"
import { type Running, scenario, until } from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Serving from "../support/Serving.ts"

const serve = (place: Serving.NodeSpec) =>
  Serving.serveWith(place, ["--autopilot", "--max-stop-delay", "600000"])

const statusOf = ({ url }: Serving.NodeSpec) =>
  Effect.flatMap(Http.request("GET", `${url}/status`), ({ text }) =>
    Schema.decodeEffect(Schema.fromJsonString(Status))(text)
  )

const signal = (node: Running, name: NodeJS.Signals) => Effect.suspend(() => (node.kill(name), node.ended))

const logs = (node: Running, text: string) => until(Effect.sync(() => node.stderr().includes(text)))

/** The writer sends each write once, to the follower `stays`, and fails the test if one fails. */
const start = Effect.gen(function* () {
  const places = yield* Serving.nodeSpecsWithDefaults(3)
  const nodes = yield* Effect.forEach(places, serve, { concurrency: 3 })
  for (const { url } of places) yield* Http.awaitReady(url)
  const { leader } = yield* statusOf(places[0]!)
  const [leading, stays, third] = places
    .map((place, at) => ({ ...place, node: nodes[at]! }))
    .toSorted((one, other) => Number(other.id === leader) - Number(one.id === leader))
  const acknowledged: Acknowledged.Acknowledged = new Map()
  const writer = yield* Effect.forkScoped(Acknowledged.writeForever([stays!.url], acknowledged))
  const writesGoOn = Effect.suspend(() => {
    const before = acknowledged.size
    return Effect.raceFirst(until(Effect.sync(() => acknowledged.size > before + 50)), Fiber.join(writer))
  })
  yield* writesGoOn
  return { leading: leading!, stays: stays!, third: third!, acknowledged, writer, writesGoOn }
})

describe("with the autopilot", () => {
  scenario("a node whose directory is deleted becomes a voter again, and has every write", () =>
    Effect.gen(function* () {
      const { acknowledged, leading, stays, third, writer, writesGoOn } = yield* start
      yield* signal(third.node, "SIGKILL")
      NodeFs.rmSync(third.directory, { recursive: true })
      yield* serve(third)
      yield* logs(leading.node, `has taken a step: make ${third.id} a learner`)
      yield* until(
        Effect.map(statusOf(leading), ({ members }) =>
          members.every(({ membership }) => membership === "voter")
        )
      )
      // Without the first leader, a write needs the new directory.
      expect(yield* signal(leading.node, "SIGTERM")).toBe(0)
      yield* Effect.andThen(writesGoOn, Fiber.interrupt(writer))
      yield* Acknowledged.expectAll(third.url, acknowledged)
      const { outputLines } = yield* InProcess.run(["status", "--endpoint", stays.url])
      expect(outputLines.join("\n")).toContain(`Autopilot: waiting for ${leading.id}, which it cannot start`)
    })
  )

  scenario(
    "SIGTERM to a second node while one is down stops no write, and takes effect once the first is back",
    () =>
      Effect.gen(function* () {
        const { acknowledged, leading, stays, third, writer, writesGoOn } = yield* start
        const okToStop = InProcess.run(["member", "ok-to-stop", leading.id, "--endpoint", stays.url])
        expect((yield* okToStop).code).toBe(0)
        yield* signal(third.node, "SIGKILL")
        expect((yield* okToStop).code).toBe(1)

        leading.node.kill("SIGTERM")
        yield* logs(
          leading.node,
          `is delaying its shutdown, because the other voters would not form a majority without it; ${third.id} is not connected`
        )
        yield* writesGoOn
        expect((yield* statusOf(leading)).leader).toBe(stays.id)
        const probe = (path: string) =>
          Effect.map(Http.request("GET", leading.url + path), ({ status }) => status)
        expect(yield* Effect.forEach(["/livez", "/readyz", "/health"], probe)).toEqual([200, 503, 503])
        const { outputLines } = yield* InProcess.run(["status", "--endpoint", stays.url])
        expect(outputLines.join("\n")).toContain(
          `Autopilot on ${leading.id}: it is delaying the node's shutdown`
        )

        yield* serve(third)
        expect(yield* leading.node.ended).toBe(0)
        yield* Effect.andThen(writesGoOn, Fiber.interrupt(writer))
        yield* Acknowledged.expectAll(third.url, acknowledged)
      })
  )

  scenario("a second signal ends the wait", () =>
    Effect.gen(function* () {
      const { leading, third, writer } = yield* start
      yield* Effect.andThen(Fiber.interrupt(writer), signal(third.node, "SIGKILL"))
      leading.node.kill("SIGTERM")
      yield* logs(leading.node, "is delaying its shutdown")
      expect(yield* signal(leading.node, "SIGINT")).toBe(0)
      expect(leading.node.stderr()).toContain("a second signal")
    })
  )

  scenario("SIGTERM to all three ends them long before their delay is over", () =>
    Effect.gen(function* () {
      const { leading, stays, third } = yield* start
      const codes = Effect.forEach([leading, stays, third], ({ node }) => signal(node, "SIGTERM"), {
        concurrency: 3
      })
      expect(yield* codes).toEqual([0, 0, 0])
    })
  )
})
