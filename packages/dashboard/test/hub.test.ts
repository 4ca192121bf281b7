/**
 * Tests the _hub_, which combines the _reports_ that nodes send about themselves into the _picture_ that a
 * dashboard page shows. A picture consists of a `hello` (the cluster and its members) and a `frame` (the
 * state of each node). The hub also records _notes_: events such as an election or a node going down.
 *
 * There are no real nodes. The tests write the reports by hand, and run under the `TestClock`.
 */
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

/** What the hub's server says about itself. The hub copies it into `hello`. */
const about = { servedBy: "n1", hasFaults: false, group: null, hasWorkflows: false, isReadOnly: false }

/** The status of a state machine. The tests tell two of them apart by `failingJobs`. */
const shopStatus = ({ failingJobs }: { readonly failingJobs: number }): Report["machines"][number] => ({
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

/**
 * A node's report. By default, n2 leads in term 3, and the node has committed all 10 entries of its log.
 * `nodeChanges` overrides fields of the node's own state.
 *
 * `terms` lists the terms in the log, as pairs of a term and the index of its first entry. `base` is the
 * index up to which the log has been replaced by a snapshot.
 */
const report = (id: string, nodeChanges: Partial<Report["node"]> = {}): Report => ({
  clusterName: "shop",
  machines: [shopStatus({ failingJobs: 0 })],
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
    ...nodeChanges
  },
  members,
  keys: 4,
  writes: [0, 0],
  sent: {},
  notes: []
})

const reportsOfAll = members.map(({ id }) => report(id))

/**
 * Starts a hub for the three members, and gives it `firstReports`. After that, a node reports only what the
 * test passes to `send`. With `processes`, the hub is that of a _gateway_: a server that has started the
 * nodes, as `effect-raft up` does, and so knows the state of their processes.
 */
const startHub = Effect.fnUntraced(function* (
  firstReports: ReadonlyArray<Report>,
  processes?: Hub.Options["processes"]
) {
  const queues = new Map<string, Queue.Queue<Report>>()
  for (const { id } of members) queues.set(id, yield* Queue.unbounded<Report>())
  /** Delivers reports, and lets a millisecond pass so that the hub reads them. */
  const send = (reports: ReadonlyArray<Report>) =>
    Effect.andThen(
      Effect.forEach(reports, (report) => Queue.offer(queues.get(report.node.id)!, report)),
      TestClock.adjust(1)
    )
  const notes = yield* Notes.make
  const starting = yield* Hub.make({
    about,
    notes,
    ...(processes === undefined ? {} : { processes }),
    sources: Effect.sync(() =>
      Array.from(queues, ([id, queue]) => ({ id, url: null, reports: Stream.fromQueue(queue) }))
    )
  }).pipe(Effect.forkScoped)
  yield* send(firstReports)
  // A new hub waits up to a second for the nodes that have not reported.
  if (firstReports.length < members.length) yield* TestClock.adjust(1_000)
  return { hub: yield* Fiber.join(starting), notes, send }
})

/** Reports once per second for four seconds. The hub allows a node to be silent for only 2.5 seconds. */
const repeatBeyondSilenceLimit = Effect.fnUntraced(function* (sendReports: Effect.Effect<void>) {
  for (let seconds = 0; seconds < 4; seconds++) {
    yield* sendReports
    yield* TestClock.adjust("1 second")
  }
})

/** The state in which each node is shown, such as "n1 up". */
const statesOf = ({ picture }: Hub.Hub) => picture().frame.nodes.map(({ id, state }) => `${id} ${state}`)

describe("a new hub", () => {
  it.effect("has a complete picture after a second, in which a member that has not reported is unknown", () =>
    Effect.gen(function* () {
      const { hub, notes } = yield* startHub([report("n2"), report("n1", { commit: 9 })])
      const { frame, hello } = hub.picture()
      assert.deepStrictEqual(hello, {
        ...about,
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

  it.effect("waits for the other nodes before its first picture, even if one node reports at once", () =>
    Effect.gen(function* () {
      // n1 reports at once, and the others after 100 ms.
      const sources = members.map(({ id }) => {
        const first = id === "n1" ? Effect.succeed(report(id)) : Effect.delay(Effect.succeed(report(id)), 100)
        return { id, url: null, reports: Stream.concat(Stream.fromEffect(first), Stream.never) }
      })
      const starting = yield* Hub.make({
        about,
        notes: yield* Notes.make,
        sources: Effect.succeed(sources)
      }).pipe(Effect.map(statesOf), Effect.forkScoped)
      yield* TestClock.adjust(100)
      assert.deepStrictEqual(yield* Fiber.join(starting), ["n1 up", "n2 up", "n3 up"])
    })
  )
})

describe("a hub whose nodes report different states", () => {
  it.effect("shows the leader's status of the state machines, even if the followers' reports are newer", () =>
    Effect.gen(function* () {
      // Only the leader knows which jobs are failing.
      const machines = [shopStatus({ failingJobs: 1 })]
      const later = { commit: 14, applied: 14, last: 14 }
      const { hub } = yield* startHub([
        { ...report("n2"), machines },
        report("n1", later),
        report("n3", later)
      ])
      assert.deepStrictEqual(hub.picture().frame.machines, machines)
    })
  )

  it.effect("raises the leader's indexes to those in newer reports of its followers", () =>
    Effect.gen(function* () {
      // The leader, n2, has reported 10 for both. The followers can have got more only from n2.
      const { hub } = yield* startHub([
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
  ])("does not raise the leader's indexes to those of a follower whose log ends in %s", ([, follower]) =>
    Effect.gen(function* () {
      const { hub } = yield* startHub([report("n2", { commit: 8 }), report("n1", follower)])
      const [, leader] = hub.picture().frame.nodes
      assert.deepInclude(leader, { commit: 8, last: 10 })
    })
  )

  it.effect("takes the members from the node with the highest term, and then the highest commit index", () =>
    Effect.gen(function* () {
      // n2 is in term 3 and has committed 10 entries. It alone knows that n3 has been removed.
      const outdated = members.map((member) => ({ ...member, membership: "learner" as const }))
      const withoutN3 = members.slice(0, 2)
      const { hub } = yield* startHub([
        { ...report("n1", { term: 2, commit: 99 }), members: outdated },
        { ...report("n2"), members: withoutN3 },
        { ...report("n3", { commit: 9 }), members: outdated }
      ])
      assert.deepStrictEqual(hub.picture().hello.members, [
        ...withoutN3,
        { id: "n3", url: null, membership: "none" }
      ])
    })
  )
})

describe("a hub that follows its nodes over time", () => {
  it.effect("shows a silent node as down with its old indexes, and notes its return with a snapshot", () =>
    Effect.gen(function* () {
      const { hub, notes, send } = yield* startHub(reportsOfAll)

      // Only n1 and n2 keep reporting.
      yield* repeatBeyondSilenceLimit(send([report("n1"), report("n2", { commit: 20 })]))
      assert.deepStrictEqual(statesOf(hub), ["n1 up", "n2 up", "n3 down"])
      assert.strictEqual(hub.picture().frame.nodes[2]?.commit, 10)

      // n3 returns. Its log now begins after its old end, so it must have installed a snapshot.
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

  it.effect("counts writes and messages from its own start, and keeps the totals when a node restarts", () =>
    Effect.gen(function* () {
      // A node reports totals since it started. `writes` is a histogram by latency, of which this test uses
      // the first two buckets.
      const withCounts = (
        id: string,
        counts: { writes: ReadonlyArray<number>; messagesToN3: number }
      ): Report => ({
        ...report(id),
        writes: counts.writes,
        sent: { n3: { AppendEntries: counts.messagesToN3 } }
      })

      // What the nodes have counted before their first reports is left out.
      const { hub, send } = yield* startHub([
        withCounts("n1", { writes: [100, 10], messagesToN3: 7 }),
        withCounts("n2", { writes: [0, 0], messagesToN3: 0 }),
        report("n3")
      ])
      const firstThreeBuckets = () => hub.picture().frame.writes.slice(0, 3)
      assert.deepStrictEqual(firstThreeBuckets(), [0, 0, 0])

      // The writes grow by [3, 1] at n1, and by [1, 0] at n2. n1 sends two more messages.
      yield* send([
        withCounts("n1", { writes: [103, 11], messagesToN3: 9 }),
        withCounts("n2", { writes: [1, 0], messagesToN3: 0 })
      ])
      assert.deepStrictEqual(firstThreeBuckets(), [4, 1, 0])

      // n1 has restarted and counts from zero, so all of its new counts are added.
      yield* send([withCounts("n1", { writes: [2, 0], messagesToN3: 1 })])
      assert.deepStrictEqual(firstThreeBuckets(), [6, 1, 0])
      assert.deepStrictEqual(hub.picture().frame.links[0], {
        link: ["n1", "n3"],
        passed: { AppendEntries: 3 }
      })
    })
  )

  it.effect("converts the time of an election to its own clock if the leader's clock is an hour ahead", () =>
    Effect.gen(function* () {
      const { notes, send } = yield* startHub(reportsOfAll)
      yield* TestClock.adjust(60_000)
      const hubNowMillis = notes.nowMillis()
      const leaderNowMillis = hubNowMillis + 3_600_000

      // The leader reports that it was elected five seconds ago.
      const elected = { _tag: "Elected", node: "n2", term: 3, withoutLeaderMillis: 41 } as const
      const leaderNotes = [{ ...elected, atMillis: leaderNowMillis - 5_000 }]
      yield* send([{ ...report("n2"), atMillis: leaderNowMillis, notes: leaderNotes }])
      assert.deepStrictEqual(
        notes.after(0).filter(({ _tag }) => _tag === "Elected"),
        [{ ...elected, atMillis: hubNowMillis - 5_000 }]
      )
    })
  )
})

describe("the hub of a gateway", () => {
  it.effect("shows paused and ended processes whatever the nodes have reported, and shows cut links", () =>
    Effect.gen(function* () {
      const states: Record<string, "paused" | "down"> = { n1: "paused", n3: "down" }
      const { hub } = yield* startHub(reportsOfAll, {
        stateOf: (id) => states[id],
        cut: () => [["n1", "n2"]]
      })
      assert.deepStrictEqual(statesOf(hub), ["n1 paused", "n2 up", "n3 down"])
      assert.deepStrictEqual(hub.picture().frame.cut, [["n1", "n2"]])
    })
  )

  it.effect("shows a silent node as unknown, not as down, while its process runs", () =>
    Effect.gen(function* () {
      // For a node that is down, the page would offer to start it, and the user could not kill it.
      const allRunning = { stateOf: () => undefined, cut: () => [] }
      const { hub, send } = yield* startHub(reportsOfAll, allRunning)
      // Only n1 and n2 keep reporting.
      yield* repeatBeyondSilenceLimit(send([report("n1"), report("n2")]))
      assert.deepStrictEqual(statesOf(hub), ["n1 up", "n2 up", "n3 unknown"])
    })
  )
})
