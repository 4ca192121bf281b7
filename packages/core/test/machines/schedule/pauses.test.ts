/** Tests which pauses a resume ends, and what it reports. The node runs on virtual time. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { describe, expect, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as PauseState from "../../../src/internal/machines/model/PauseState.ts"
import * as RestoredSchedule from "../../../src/internal/machines/model/RestoredSchedule.ts"
import { Pauses } from "../../../src/internal/machines/schedule/Pauses.ts"
import type { RaftNode } from "../../../src/RaftNode.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

const payload = { tenant: Schema.String }

class Hooks extends StateMachine.Service<Hooks>()("test/Hooks", {
  state: Schema.Int,
  initial: 0,
  jobs: { Deliver: { payload } },
  commands: {
    Add: {
      payload,
      apply: (state, job, meta) => {
        meta.schedule("Deliver", job)
        return { state }
      }
    }
  }
}) {}

const laneOf = (tenant: string) => ({ name: "Deliver", lane: tenant })

/** Short enough for a free wait, which is not in the log. */
const waitMillis = 5 * 60_000

/** Starts one node. `sent` gets the tenant of each job that succeeds. The tenant "busy" asks for a wait. */
const start = Effect.gen(function* () {
  const sent: Array<string> = []
  const Deliver = ({ tenant }: { readonly tenant: string }) =>
    tenant === "busy"
      ? Effect.fail(new StateMachine.RetryAfter({ message: "429", after: waitMillis }))
      : Effect.sync(() => void sent.push(tenant))
  const app = Hooks.layerJobs({ Deliver }, { lanes: { Deliver: ({ tenant }) => ({ key: tenant }) } })
  const cluster = yield* RaftTest.make(Hooks, { size: 1, app })
  /** Makes a call at the node, and gives the jobs time to run. */
  const operate = Effect.fnUntraced(function* <A, E>(
    call: (node: RaftNode["Service"]) => Effect.Effect<A, E>
  ) {
    const result = yield* cluster.drive(call(cluster.node(yield* cluster.awaitLeader())))
    yield* cluster.advance("1 second")
    return result
  })
  return { cluster, operate, sent, add: (tenant: string) => cluster.client(Hooks).Add({ tenant }) }
})

describe("a paused lane", () => {
  it.effect("outlasts a pause of everything, a snapshot, a restart and a resume of everything", () =>
    Effect.gen(function* () {
      const { add, cluster, operate, sent } = yield* start
      yield* operate((node) => node.pauseSchedule(laneOf("acme")))
      yield* operate((node) => node.pauseSchedule())
      yield* Effect.forEach(["acme", "other"], add)
      yield* operate((node) => node.takeSnapshot)
      yield* cluster.restart("n1")

      expect(yield* operate((node) => node.resumeSchedule())).toEqual({
        resumed: true,
        stillPaused: [{ machine: Hooks.key, pausedLanes: [laneOf("acme")] }]
      })
      expect(sent).toEqual(["other"])

      const result = yield* operate((node) => node.resumeSchedule(laneOf("acme")))
      expect(result).toEqual({ resumed: true, stillPaused: [] })
      expect(sent).toEqual(["other", "acme"])
    })
  )

  it.effect("can be added or resumed while everything is paused", () =>
    Effect.gen(function* () {
      const { add, operate, sent } = yield* start
      yield* operate((node) => node.pauseSchedule(laneOf("resumed")))
      yield* operate((node) => node.pauseSchedule())
      yield* Effect.forEach(["resumed", "added"], add)
      yield* operate((node) => node.pauseSchedule(laneOf("added")))
      expect(yield* operate((node) => node.resumeSchedule(laneOf("resumed")))).toEqual({
        resumed: true,
        stillPaused: [{ machine: Hooks.key, paused: "All", pausedLanes: [laneOf("added")] }]
      })
      expect(sent).toEqual([])

      yield* operate((node) => node.resumeSchedule())
      expect(sent).toEqual(["resumed"])
    })
  )

  it("outlasts a paused restore, and another one from the restored cluster", () => {
    const section = { name: Hooks.key, version: 0, sessionBytes: 0, scheduleBytes: 0 }
    const backup = { machines: [{ ...section, paused: ["Add", '["Deliver","acme"]'] }] }
    const restoredTwice = RestoredSchedule.pause(RestoredSchedule.pause(backup))
    expect(restoredTwice.machines).toEqual([{ ...section, paused: "All", pausedLanes: [laneOf("acme")] }])
  })
})

describe("a resume", () => {
  it.effect("reports that it has resumed nothing if only something else is paused", () =>
    Effect.gen(function* () {
      const { operate } = yield* start
      yield* operate((node) => node.pauseSchedule(laneOf("acme")))
      for (const selector of [laneOf("acne"), { name: "Deliver" }, {}])
        expect(yield* operate((node) => node.resumeSchedule(selector))).toEqual({
          resumed: false,
          stillPaused: [{ machine: Hooks.key, pausedLanes: [laneOf("acme")] }]
        })
    })
  )

  it.effect("reports that it has resumed a lane that was waiting after a RetryAfter", () =>
    Effect.gen(function* () {
      const { add, cluster, operate } = yield* start
      yield* add("busy")
      yield* cluster.advance("1 second")
      const resumeLane = operate((node) => node.resumeSchedule(laneOf("busy")))
      expect(yield* resumeLane).toMatchObject({ resumed: true })
      expect(yield* resumeLane).toMatchObject({ resumed: false })
    })
  )

  it.effect("leaves the job that got a RetryAfter waiting, and the leader shows why and until when", () =>
    Effect.gen(function* () {
      const { add, cluster, operate } = yield* start
      yield* add("busy")
      const dueMillis = (yield* Clock.currentTimeMillis) + waitMillis
      yield* cluster.advance("1 second")
      const waiting = { dueMillis, attempts: 0, lastError: "it was told to wait: 429" }
      expect(yield* operate((node) => node.scheduled())).toMatchObject([{ ...waiting, state: "Throttled" }])

      yield* operate((node) => node.resumeSchedule(laneOf("busy")))
      const [job] = yield* operate((node) => node.scheduled())
      expect(job).toMatchObject({ ...waiting, state: "Pending" })
      expect(yield* operate((node) => node.scheduledItem(job!.id))).toMatchObject(waiting)
    })
  )
})

it.effect("pausing a lane of a command says that only jobs have lanes", () =>
  Effect.gen(function* () {
    const { operate } = yield* start
    const error = yield* operate((node) => Effect.flip(node.pauseSchedule({ name: "Add", lane: "acme" })))
    expect(error.message).toContain("Add is a command, and only jobs have lanes")
  })
)

describe("the entries of an earlier release, which lack keepsLanes,", () => {
  const pauseLane = { name: '["Deliver","acme"]', isPaused: true }
  const pauseAll = { isPaused: true }
  const resumeAll = { isPaused: false }

  it.each([
    { effect: "pause a lane", entries: [pauseLane], status: { pausedLanes: [laneOf("acme")] } },
    {
      effect: "forget it at a pause of everything",
      entries: [pauseLane, pauseAll],
      status: { paused: "All" }
    },
    { effect: "forget it at a resume of everything", entries: [pauseLane, resumeAll], status: {} },
    {
      effect: "ignore it while everything is paused",
      entries: [pauseAll, pauseLane],
      status: { paused: "All" }
    }
  ])("$effect", ({ entries, status }) => {
    const pauses = new Pauses()
    for (const entry of entries) pauses.apply({ _tag: "SetPaused", ...entry })
    expect(PauseState.toStatus(pauses.current)).toEqual(status)
  })
})

it("a listener is told only of the lanes whose own pause has begun or ended", () => {
  const pauses = new Pauses()
  pauses.replace({ ...PauseState.nothingPaused, lanes: [laneOf("kept"), laneOf("resumed")] })
  const told: Array<ReadonlyArray<PauseState.PausedLane>> = []
  pauses.onChange((changedLanes) => told.push(changedLanes))
  pauses.replace({ ...PauseState.nothingPaused, lanes: [laneOf("kept"), laneOf("paused")] })
  pauses.apply({ _tag: "SetPaused", isPaused: true, keepsLanes: true })
  expect(told).toEqual([[laneOf("paused"), laneOf("resumed")], []])
})
