/**
 * Tests the advice that a node logs while it is not a member of a cluster, because it is waiting to be added
 * or has been removed.
 *
 * There is no real node. `MembershipLog.run` polls a scripted status of the node n4 every 5 seconds, on
 * virtual time.
 */
import * as Membership from "@effect-raft/core/Membership"
import type { RaftStatus } from "@effect-raft/core/RaftNode"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as LogCapture from "../../../tests/support/LogCapture.ts"
import * as MembershipLog from "../src/internal/MembershipLog.ts"

/** A status of n4 with only the fields that `MembershipLog` reads. `voters` are those in n4's own log. */
const statusOf = (fields: {
  readonly term: number
  readonly health: RaftStatus["health"]["state"]
  readonly voters: ReadonlyArray<string>
}) => {
  const membership = Membership.ofVoters(Object.fromEntries(fields.voters.map((id) => [id, `${id}:7001`])))
  return { nodeId: "n4", term: fields.term, membership, health: { state: fields.health } } as RaftStatus
}

/** The status of a node that has started with `join`, and that no cluster has contacted yet. */
const waitingToBeAdded = statusOf({ term: 0, health: "NoLeader", voters: [] })

/**
 * Runs `MembershipLog` in the background. A test assigns to `status` of the result to change what it polls.
 * `lines()` returns what it has logged so far, each line with its level.
 */
const start = Effect.fnUntraced(function* (status: RaftStatus) {
  const logs = LogCapture.make()
  const node = { status, lines: () => logs.entries.map(({ level, text }) => `${level}: ${text}`) }
  yield* MembershipLog.run(Effect.sync(() => node.status)).pipe(
    Effect.provide(logs.layer),
    Effect.forkChild({ startImmediately: true })
  )
  return node
})

it.effect("a joining node logs at once how to add it, and no warning if it is added within a minute", () =>
  Effect.gen(function* () {
    const node = yield* start(waitingToBeAdded)
    assert.match(
      node.lines().join(),
      /^Info: n4 has no data and is waiting .*"effect-raft member add n4=HOST:PORT"/
    )
    yield* TestClock.adjust("50 seconds")

    // While n4 catches up, it first receives the configurations from before it was added. It must not
    // conclude from them that it has been removed.
    node.status = statusOf({ term: 1, health: "Lagging", voters: ["n1"] })
    yield* TestClock.adjust("5 minutes")
    node.status = statusOf({ term: 1, health: "Healthy", voters: ["n1", "n4"] })
    yield* TestClock.adjust("5 minutes")
    assert.deepStrictEqual(node.lines().slice(1), ["Info: n4 was added to a cluster"])
  })
)

it.effect("a node that nobody adds warns after a minute, and then less often, down to once an hour", () =>
  Effect.gen(function* () {
    const node = yield* start(waitingToBeAdded)
    // The first line is the advice that the node logs at once.
    const reminders = () => node.lines().slice(1)
    yield* TestClock.adjust("1 minute")
    assert.match(reminders()[0]!, /^Warn: n4 has no data.*If it had data, check its directory/)

    // The interval doubles, so the reminders come at minutes 1, 3, 7, 15, 31 and 63.
    yield* TestClock.adjust("62 minutes")
    assert.lengthOf(reminders(), 6)

    // From then on, there is one every hour.
    yield* TestClock.adjust("3 hours")
    assert.lengthOf(reminders(), 6 + 3)
  })
)

it.effect("a node without a leader logs nothing while it is a member, and a warning once it is removed", () =>
  Effect.gen(function* () {
    const node = yield* start(statusOf({ term: 1, health: "NoLeader", voters: ["n1", "n4"] }))
    yield* TestClock.adjust("5 minutes")
    assert.isEmpty(node.lines())

    node.status = statusOf({ term: 1, health: "NoLeader", voters: ["n1"] })
    yield* TestClock.adjust("5 seconds")
    assert.match(
      node.lines().join(),
      /^Warn: n4 is not among the members in its log \(n1\).*If it was removed, stop it/
    )
  })
)
