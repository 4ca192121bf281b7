/** The picture that a hub makes of the reports of several nodes. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Hub from "../src/internal/Hub.ts"
import * as Notes from "../src/internal/Notes.ts"
import type { Report } from "../src/internal/Report.ts"

const members = ["n1", "n2", "n3"].map((id) => ({ id, url: `http://${id}`, membership: "voter" as const }))

const shop = (failingJobs: number): Report["machines"][number] => ({
  name: "test/Shop",
  state: "Active",
  oldestVersion: 0,
  version: 0,
  schedule: {
    count: 1,
    bytes: 80,
    oldestOverdue: null,
    overdueMillis: 0,
    failed: 0,
    failingJobs,
    mostFailed: null
  }
})

const report = (id: string, changes: Partial<Report["node"]> = {}, others: Partial<Report> = {}): Report => ({
  clusterName: "shop",
  machines: [shop(0)],
  node: {
    id,
    state: "up",
    role: id === "n2" ? "Leader" : "Follower",
    term: 3,
    leader: "n2",
    commit: 10,
    applied: 10,
    durable: 10,
    last: 10,
    base: 0,
    terms: [[3, 1]],
    ...changes
  },
  members,
  keys: 4,
  writes: [0, 0],
  sent: {},
  notes: [],
  ...others
})

/** A hub of three nodes that report what the test sends, first these reports. */
const start = Effect.fnUntraced(function* (
  first: ReadonlyArray<Report>,
  processes?: Hub.Options["processes"]
) {
  const queues = new Map<string, Queue.Queue<Report>>()
  for (const { id } of members) queues.set(id, yield* Queue.unbounded<Report>())
  const send = (reports: ReadonlyArray<Report>) =>
    Effect.andThen(
      Effect.forEach(reports, (report) => Queue.offer(queues.get(report.node.id)!, report)),
      TestClock.adjust(1)
    )
  const notes = yield* Notes.make
  const starting = yield* Hub.make({
    about: { servedBy: "n1", hasFaults: false, group: null, hasWorkflows: false, isReadOnly: false },
    notes,
    ...(processes === undefined ? {} : { processes }),
    sources: Effect.sync(() =>
      Array.from(queues, ([id, queue]) => ({ id, url: null, reports: Stream.fromQueue(queue) }))
    )
  }).pipe(Effect.forkScoped)
  yield* send(first)
  if (first.length < members.length) yield* TestClock.adjust(1_000)
  return { hub: yield* Fiber.join(starting), notes, send }
})

const statesOf = ({ picture }: Hub.Hub) => picture().frame.nodes.map(({ id, state }) => `${id} ${state}`)

describe("a hub", () => {
  it.effect("shows all members after a second, also one of which it knows nothing", () =>
    Effect.gen(function* () {
      const { hub, notes } = yield* start([report("n2"), report("n1", { commit: 9 })])
      const { frame, hello } = hub.picture()
      assert.deepStrictEqual(hello, {
        servedBy: "n1",
        hasFaults: false,
        group: null,
        hasWorkflows: false,
        isReadOnly: false,
        clusterName: "shop",
        machine: "test/Shop",
        clusterId: null,
        members,
        writeBoundsMillis: [0.5, 1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000, 2_000, 5_000]
      })
      assert.deepStrictEqual(statesOf(hub), ["n1 up", "n2 up", "n3 unknown"])
      assert.deepInclude(frame.nodes[0], { role: "Follower", commit: 9, terms: [[3, 1]] })
      assert.deepInclude(frame.nodes[2], { term: 0, last: 0 })
      assert.strictEqual(frame.keys, 4)
      assert.deepStrictEqual(notes.after(0), [], "nothing has happened since the page was opened")
    })
  )

  it.effect("waits for the other nodes before its first picture, also if one node reports at once", () =>
    Effect.gen(function* () {
      const sources = members.map(({ id }) => {
        const first = id === "n1" ? Effect.succeed(report(id)) : Effect.delay(Effect.succeed(report(id)), 100)
        return { id, url: null, reports: Stream.concat(Stream.fromEffect(first), Stream.never) }
      })
      const starting = yield* Hub.make({
        about: { servedBy: "n1", hasFaults: false, group: null, hasWorkflows: false, isReadOnly: false },
        notes: yield* Notes.make,
        sources: Effect.succeed(sources)
      }).pipe(Effect.map(statesOf), Effect.forkScoped)
      yield* TestClock.adjust(100)
      assert.deepStrictEqual(yield* Fiber.join(starting), ["n1 up", "n2 up", "n3 up"])
    })
  )

  it.effect("shows the machines as the leader has them, also if a follower has reported later", () =>
    Effect.gen(function* () {
      const machines = [shop(1)]
      const later = { commit: 14, applied: 14, last: 14 }
      const { hub } = yield* start([report("n2", {}, { machines }), report("n1", later), report("n3", later)])
      assert.deepStrictEqual(hub.picture().frame.machines, machines)
    })
  )

  it.effect("shows the leader at least as far as later reports of its followers prove", () =>
    Effect.gen(function* () {
      const { hub } = yield* start([
        report("n2"),
        report("n1", { commit: 14, last: 15 }),
        report("n3", { commit: 12, last: 17 })
      ])
      const indexes = hub.picture().frame.nodes.map(({ commit, last }) => `${commit} of ${last}`)
      assert.deepStrictEqual(indexes, ["14 of 15", "14 of 17", "12 of 17"])
    })
  )

  it.effect.each<readonly [string, Partial<Report["node"]>]>([
    ["an earlier term", { commit: 9, last: 20, terms: [[2, 1]] }],
    [
      "a later term",
      {
        term: 4,
        commit: 20,
        last: 21,
        terms: [
          [3, 1],
          [4, 21]
        ]
      }
    ]
  ])("does not credit a leader with entries or commits of %s", ([, follower]) =>
    Effect.gen(function* () {
      const { hub } = yield* start([report("n2", { commit: 8 }), report("n1", follower)])
      assert.deepInclude(hub.picture().frame.nodes[1], { commit: 8, last: 10 })
    })
  )

  it.effect("shows a silent node as it was seen last, and notes that it is down and up again", () =>
    Effect.gen(function* () {
      const all = members.map(({ id }) => report(id))
      const { hub, notes, send } = yield* start(all)
      for (let seconds = 0; seconds < 4; seconds++) {
        yield* send([report("n1"), report("n2", { commit: 20 })])
        yield* TestClock.adjust(1_000)
      }
      assert.deepStrictEqual(statesOf(hub), ["n1 up", "n2 up", "n3 down"])
      assert.strictEqual(hub.picture().frame.nodes[2]?.commit, 10)
      yield* send([report("n3", { base: 15, commit: 20, last: 20 })])
      yield* TestClock.adjust(1_000)
      assert.deepStrictEqual(statesOf(hub), ["n1 up", "n2 up", "n3 up"])
      const events = notes.after(0).map(({ atMillis: _, ...event }) => event)
      assert.deepStrictEqual(events, [
        { _tag: "Down", node: "n3" },
        { _tag: "Up", node: "n3" },
        { _tag: "Snapshot", node: "n3", index: 15 }
      ])
    })
  )

  it.effect("counts writes and messages from its start, and continues when a node starts again", () =>
    Effect.gen(function* () {
      const counted = (id: string, fast: number, slow: number, beats: number) =>
        report(id, {}, { writes: [fast, slow], sent: { n3: { AppendEntries: beats } } })
      const { hub, send } = yield* start([counted("n1", 100, 10, 7), counted("n2", 0, 0, 0), report("n3")])
      assert.deepStrictEqual(hub.picture().frame.writes.slice(0, 3), [0, 0, 0])
      yield* send([counted("n1", 103, 11, 9), counted("n2", 1, 0, 0)])
      assert.deepStrictEqual(hub.picture().frame.writes.slice(0, 3), [4, 1, 0])
      yield* send([counted("n1", 2, 0, 1)])
      const { links, writes } = hub.picture().frame
      assert.deepStrictEqual(writes.slice(0, 3), [6, 1, 0])
      assert.deepStrictEqual(links[0], { link: ["n1", "n3"], passed: { AppendEntries: 3 } })
    })
  )

  it.effect("shows the members as the node with the newest state knows them", () =>
    Effect.gen(function* () {
      const old = members.map((member) => ({ ...member, membership: "learner" as const }))
      const two = members.slice(0, 2)
      const { hub } = yield* start([
        report("n1", { term: 2, commit: 99 }, { members: old }),
        report("n2", {}, { members: two }),
        report("n3", { commit: 9 }, { members: old })
      ])
      assert.deepStrictEqual(hub.picture().hello.members, [
        ...two,
        { id: "n3", url: null, membership: "none" }
      ])
    })
  )

  it.effect(
    "tells by its own clock when the leader was elected, also if that of the leader is an hour ahead",
    () =>
      Effect.gen(function* () {
        const hour = 3_600_000
        const { notes, send } = yield* start(members.map(({ id }) => report(id)))
        yield* TestClock.adjust(60_000)
        const elected = { _tag: "Elected", node: "n2", term: 3, withoutLeaderMillis: 41 } as const
        const atMillis = notes.nowMillis() + hour
        yield* send([report("n2", {}, { atMillis, notes: [{ ...elected, atMillis: atMillis - 5_000 }] })])
        assert.deepStrictEqual(
          notes.after(0).filter(({ _tag }) => _tag === "Elected"),
          [{ ...elected, atMillis: atMillis - hour - 5_000 }]
        )
      })
  )

  it.effect("of `up` shows paused and ended processes, and cut links", () =>
    Effect.gen(function* () {
      const states = new Map([["n1", "paused"] as const, ["n3", "down"] as const])
      const processes = {
        stateOf: (id: string) => states.get(id as "n1"),
        cut: () => [["n1", "n2"] as const]
      }
      const { hub } = yield* start(
        members.map(({ id }) => report(id)),
        processes
      )
      assert.deepStrictEqual(statesOf(hub), ["n1 paused", "n2 up", "n3 down"])
      assert.deepStrictEqual(hub.picture().frame.cut, [["n1", "n2"]])
    })
  )

  it.effect("of `up` does not call a silent node down while its process runs, so that it can be killed", () =>
    Effect.gen(function* () {
      const all = members.map(({ id }) => report(id))
      const { hub, send } = yield* start(all, { stateOf: () => undefined, cut: () => [] })
      for (let seconds = 0; seconds < 4; seconds++) {
        yield* send([report("n1"), report("n2")])
        yield* TestClock.adjust(1_000)
      }
      assert.deepStrictEqual(statesOf(hub), ["n1 up", "n2 up", "n3 unknown"])
    })
  )
})
