/** What a node logs while it is not a member of a cluster. */
import * as Membership from "@effect-raft/core/Membership"
import type { RaftStatus } from "@effect-raft/core/RaftNode"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as TestClock from "effect/testing/TestClock"
import * as MembershipLog from "../src/internal/MembershipLog.ts"

const statusOf = (term: number, state: RaftStatus["health"]["state"], ...voters: ReadonlyArray<string>) => {
  const membership = Membership.ofVoters(Object.fromEntries(voters.map((id) => [id, `${id}:7001`])))
  return { nodeId: "n4", term, membership, health: { state } } as RaftStatus
}

const start = Effect.fnUntraced(function* (status: RaftStatus) {
  const node = { status, lines: new Array<string>() }
  const logger = Logger.make(
    ({ logLevel, message }) => void node.lines.push(`${logLevel}: ${String(message)}`)
  )
  yield* MembershipLog.run(Effect.sync(() => node.status)).pipe(
    Effect.provide(Logger.layer([logger])),
    Effect.forkChild({ startImmediately: true })
  )
  return node
})

it.effect("a node that joins says at once how to add it, and warns of nothing if that is done soon", () =>
  Effect.gen(function* () {
    const node = yield* start(statusOf(0, "NoLeader"))
    assert.match(
      node.lines.join(),
      /^Info: n4 has no data and is waiting .*"effect-raft member add n4=HOST:PORT"/
    )
    yield* TestClock.adjust("50 seconds")
    // The leader sends the configurations from before n4 first.
    for (const status of [statusOf(1, "Lagging", "n1"), statusOf(1, "Healthy", "n1", "n4")]) {
      node.status = status
      yield* TestClock.adjust("5 minutes")
    }
    assert.deepStrictEqual(node.lines.slice(1), ["Info: n4 was added to a cluster"])
  })
)

it.effect(
  "a node that nobody adds warns after a minute, and then ever less often, down to once an hour",
  () =>
    Effect.gen(function* () {
      const { lines } = yield* start(statusOf(0, "NoLeader"))
      yield* TestClock.adjust("1 minute")
      assert.match(lines[1]!, /^Warn: n4 has no data.*If it had data, check its directory/)
      yield* TestClock.adjust("62 minutes")
      assert.lengthOf(lines, 7)
      yield* TestClock.adjust("3 hours")
      assert.lengthOf(lines, 10)
    })
)

it.effect("a removed node says that it should be stopped, and a member without a leader does not", () =>
  Effect.gen(function* () {
    const node = yield* start(statusOf(1, "NoLeader", "n1", "n4"))
    yield* TestClock.adjust("5 minutes")
    assert.isEmpty(node.lines)
    node.status = statusOf(1, "NoLeader", "n1")
    yield* TestClock.adjust("5 seconds")
    assert.match(
      node.lines.join(),
      /^Warn: n4 is not among the members in its log \(n1\).*If it was removed, stop it/
    )
  })
)
