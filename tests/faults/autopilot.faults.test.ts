/**
 * Tests the autopilot on three real `effect-raft serve` processes, while a client keeps writing. No operator
 * changes the members here, so the autopilot has to do two things by itself:
 *
 * - It repairs a voter that has lost its directory, by making it a learner and then a voter again.
 * - It delays a node's shutdown while the other voters would have no majority without that node.
 */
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

/**
 * Starts a node that delays its shutdown for up to ten minutes. That is twice a test's timeout, so a node
 * that exits during a test has not just run out of that time.
 */
const serve = (spec: Serving.NodeSpec) =>
  Serving.serveWith(spec, ["--autopilot", "--max-stop-delay", "600000"])

const statusOf = ({ url }: Serving.NodeSpec) =>
  Effect.flatMap(Http.request("GET", `${url}/status`), ({ text }) =>
    Schema.decodeEffect(Schema.fromJsonString(Status))(text)
  )

/** Sends the signal, waits until the process has ended, and returns its exit code. */
const endWith = (node: Running, signal: NodeJS.Signals) =>
  Effect.suspend(() => {
    node.kill(signal)
    return node.ended
  })

const awaitLog = (node: Running, text: string) => until(Effect.sync(() => node.stderr().includes(text)))

/**
 * Starts three nodes and a writer, and names the nodes by their parts in a test:
 *
 * - `firstLeader` is the leader at the start.
 * - `follower` gets all writes. The writer sends each write only once, and ends if one fails.
 * - `victim` is the other follower, which is the first to be killed.
 */
const startUnderLoad = Effect.gen(function* () {
  const specs = yield* Serving.nodeSpecsWithDefaults(3)
  const nodes = yield* Effect.forEach(specs, serve, { concurrency: 3 })
  for (const { url } of specs) yield* Http.awaitReady(url)
  const { leader } = yield* statusOf(specs[0]!)
  const members = specs.map((spec, index) => ({ ...spec, node: nodes[index]! }))
  const leaderFirst = members.toSorted(
    (one, other) => Number(other.id === leader) - Number(one.id === leader)
  )
  const [firstLeader, follower, victim] = leaderFirst
  const acknowledged: Acknowledged.Acknowledged = new Map()
  const writer = yield* Effect.forkScoped(Acknowledged.writeForever([follower!.url], acknowledged))
  /** Waits for more than 50 further writes. Fails if the writer has failed, now or earlier. */
  const awaitMoreWrites = Effect.suspend(() => {
    const before = acknowledged.size
    return Effect.raceFirst(until(Effect.sync(() => acknowledged.size > before + 50)), Fiber.join(writer))
  })
  yield* awaitMoreWrites
  return {
    firstLeader: firstLeader!,
    follower: follower!,
    victim: victim!,
    acknowledged,
    writer,
    awaitMoreWrites
  }
})

describe("with the autopilot", () => {
  scenario("a node whose directory is deleted becomes a voter again, and has every write", () =>
    Effect.gen(function* () {
      const { acknowledged, firstLeader, follower, victim, writer, awaitMoreWrites } = yield* startUnderLoad

      // The victim comes back with an empty directory, and the leader's autopilot repairs it.
      yield* endWith(victim.node, "SIGKILL")
      NodeFs.rmSync(victim.directory, { recursive: true })
      yield* serve(victim)
      yield* awaitLog(firstLeader.node, `has taken a step: make ${victim.id} a learner`)
      yield* until(
        Effect.map(statusOf(firstLeader), ({ members }) =>
          members.every(({ membership }) => membership === "voter")
        )
      )

      // Once the first leader has stopped, writes succeed only if the victim counts towards the majority
      // again.
      expect(yield* endWith(firstLeader.node, "SIGTERM")).toBe(0)
      yield* Effect.andThen(awaitMoreWrites, Fiber.interrupt(writer))
      yield* Acknowledged.expectAll(victim.url, acknowledged)
      const { outputLines } = yield* InProcess.run(["status", "--endpoint", follower.url])
      expect(outputLines.join("\n")).toContain(
        `Autopilot: waiting for ${firstLeader.id}, which it cannot start`
      )
    })
  )

  scenario(
    "SIGTERM to a second node while one is down stops no write, and takes effect once the first is back",
    () =>
      Effect.gen(function* () {
        const { acknowledged, firstLeader, follower, victim, writer, awaitMoreWrites } = yield* startUnderLoad

        // The leader may stop while all nodes run, but not once the victim is down.
        const okToStop = InProcess.run(["member", "ok-to-stop", firstLeader.id, "--endpoint", follower.url])
        expect((yield* okToStop).code).toBe(0)
        yield* endWith(victim.node, "SIGKILL")
        expect((yield* okToStop).code).toBe(1)

        // The leader delays its shutdown. It hands over the leadership, and is alive but no longer ready.
        firstLeader.node.kill("SIGTERM")
        yield* awaitLog(
          firstLeader.node,
          `is delaying its shutdown, because the other voters would not form a majority without it; ${victim.id} is not connected`
        )
        yield* awaitMoreWrites
        expect((yield* statusOf(firstLeader)).leader).toBe(follower.id)
        const probe = (path: string) =>
          Effect.map(Http.request("GET", firstLeader.url + path), ({ status }) => status)
        expect(yield* Effect.forEach(["/livez", "/readyz", "/health"], probe)).toEqual([200, 503, 503])
        const { outputLines } = yield* InProcess.run(["status", "--endpoint", follower.url])
        expect(outputLines.join("\n")).toContain(
          `Autopilot on ${firstLeader.id}: it is delaying the node's shutdown`
        )

        // When the victim is back, the first leader exits.
        yield* serve(victim)
        expect(yield* firstLeader.node.ended).toBe(0)
        yield* Effect.andThen(awaitMoreWrites, Fiber.interrupt(writer))
        yield* Acknowledged.expectAll(victim.url, acknowledged)
      })
  )

  scenario("a node that is delaying its shutdown exits at a second signal", () =>
    Effect.gen(function* () {
      const { firstLeader, victim, writer } = yield* startUnderLoad
      yield* Effect.andThen(Fiber.interrupt(writer), endWith(victim.node, "SIGKILL"))
      firstLeader.node.kill("SIGTERM")
      yield* awaitLog(firstLeader.node, "is delaying its shutdown")
      expect(yield* endWith(firstLeader.node, "SIGINT")).toBe(0)
      expect(firstLeader.node.stderr()).toContain("a second signal")
    })
  )

  scenario("SIGTERM to all three nodes at once ends them long before --max-stop-delay is over", () =>
    Effect.gen(function* () {
      const { firstLeader, follower, victim } = yield* startUnderLoad
      const codes = Effect.forEach([firstLeader, follower, victim], ({ node }) => endWith(node, "SIGTERM"), {
        concurrency: 3
      })
      expect(yield* codes).toEqual([0, 0, 0])
    })
  )
})
