/**
 * Tests that a _poison job_, one that crashes the process that runs it, does not crash the cluster for ever.
 * The leader runs the jobs, so each new leader dies in turn. After the fourth counted crash, the job must be
 * marked as failed, and no other job may fail with it (see docs/reference/schedule.md).
 *
 * The nodes are three real processes of `poison/node.ts`. Its command `Upload` schedules 1,001 `Shrink` jobs.
 */
import type { ScheduledItem } from "@effect-raft/core/RaftNode"
import { expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as Examples from "../support/Examples.ts"
import * as Http from "../support/Http.ts"

const numbers = [1, 2, 3]

/** The key of the job that kills its process. */
const poisonKey = "500"

Command.scenario(
  "a job that crashes its process is marked as failed and reported, and 1,000 other jobs succeed",
  () =>
    Effect.gen(function* () {
      // Start three nodes, and restart each whenever it ends, as a supervisor would. `address` takes an
      // offset into a range of free ports.
      const { address, start, untilReady, url } = yield* Examples.install(["tests/faults/poison/node.ts"])
      const members = Object.fromEntries(numbers.map((n) => [`n${n}`, address(n)]))
      /** Every process that was started, including those that have crashed. */
      const processes: Array<Command.Running> = []
      const runNode = Effect.fnUntraced(function* (n: number) {
        const options = {
          nodeId: `n${n}`,
          members,
          directory: `n${n}`,
          http: address(100 + n)
        }
        const running = yield* start("node.ts", JSON.stringify(options))
        processes.push(running)
        yield* running.ended
      }, Effect.scoped)
      for (const n of numbers) yield* Effect.forkScoped(Effect.forever(runNode(n)))
      yield* Effect.forEach(numbers, untilReady)

      // Schedule the jobs, and wait until the crashes are over.
      const upload = {
        method: "POST",
        headers: { "content-type": "application/json", ...Http.requestHeader },
        body: '{"name":"Upload","payload":{}}'
      }
      expect((yield* Effect.promise(() => fetch(`${url(1)}/call`, upload))).status).toBe(200)
      const log = () => processes.map(({ stderr, stdout }) => stdout() + stderr()).join("")
      yield* Command.until(Effect.sync(() => log().includes("is marked as failed after")))
      yield* Effect.forEach(numbers, untilReady)

      // A job that succeeds leaves the schedule, so only the failed one remains.
      const [item] = yield* Http.request("GET", `${url(1)}/schedule`).pipe(
        Effect.map(({ text }) => (JSON.parse(text) as { items?: ReadonlyArray<ScheduledItem> }).items ?? []),
        Effect.delay("100 millis"),
        Effect.repeat({ until: (items) => items.length === 1 && items[0]!.state === "Failed" })
      )
      expect(item!.key).toBe(poisonKey)
      expect(log()).toContain(`the job Shrink (${item!.id}) is marked as failed after attempt 4`)
      const metrics = yield* Effect.forEach(numbers, (n) => Http.request("GET", `${url(n)}/metrics`))
      expect(metrics.map(({ text }) => text).join("\n")).toMatch(/^raft_failed_items\{.*\} 1$/m)
      yield* Console.log(`crashes: ${processes.length - numbers.length}`)
    })
)
