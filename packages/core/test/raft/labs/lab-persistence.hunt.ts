/**
 * Persistence: the long random scenarios of the 6.5840 labs (part 3C).
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Random from "effect/Random"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { lab, type Lab, labElectionTimeoutMillis } from "../../support/LabHarness.ts"

const everywhere = (lab: Lab) => ({ expectedServers: lab.servers.length, retry: true })

const oneOf = <A>(items: ReadonlyArray<A>): Effect.Effect<A> =>
  Effect.map(Random.nextIntBetween(0, items.length, { halfOpen: true }), (i) => items[i]!)

const happens = (probability: number): Effect.Effect<boolean> =>
  Effect.map(Random.next, (drawn) => drawn < probability)

/** The pauses of the labs: mostly short, sometimes up to half an election timeout. */
const shortWhile = Effect.gen(function* () {
  const longest = (yield* happens(0.1)) ? labElectionTimeoutMillis / 2 : 13
  yield* Effect.sleep(yield* Random.nextIntBetween(0, longest, { halfOpen: true }))
})

/** Sends a command to all servers. Returns the last one that accepted it as leader. */
const startEverywhere = (lab: Lab) =>
  Effect.gen(function* () {
    let leader: NodeId | undefined
    const command = lab.newCommand()
    for (const server of lab.servers) {
      if ((yield* lab.start(server, command)) !== undefined) leader = server
    }
    return leader
  })

lab(
  "figure 8: the servers agree after the leader has crashed a thousand times right after an append",
  { size: 5 },
  (lab) =>
    Effect.gen(function* () {
      yield* lab.one(lab.newCommand(), { expectedServers: 1, retry: true })
      for (let round = 0; round < 1000; round++) {
        const leader = yield* startEverywhere(lab)
        yield* shortWhile
        if (leader !== undefined) yield* lab.crash(leader)
        if (lab.servers.filter(lab.isUp).length < 3) yield* lab.restart(yield* oneOf(lab.servers))
      }
      yield* Effect.forEach(lab.servers, lab.restart)
      yield* lab.one("the end", everywhere(lab))
    })
)

lab(
  "figure 8: the servers agree after 1,000 rounds on an unreliable network that also reorders messages",
  { size: 5, network: LinkFaults.unreliable },
  (lab) =>
    Effect.gen(function* () {
      yield* lab.one(lab.newCommand(), { expectedServers: 1, retry: true })
      for (let round = 0; round < 1000; round++) {
        if (round === 200) lab.cluster.network.configure(LinkFaults.longReordering)
        const leader = yield* startEverywhere(lab)
        yield* shortWhile
        if (leader !== undefined && (yield* happens(0.5))) lab.disconnect(leader)
        if (lab.servers.filter(lab.isConnected).length < 3) lab.connect(yield* oneOf(lab.servers))
      }
      lab.servers.forEach(lab.connect)
      yield* lab.one("the end", everywhere(lab))
    })
)

/** Proposes until it is interrupted, and notes what it saw committed. */
const churnClient = (lab: Lab, seen: Array<string>) =>
  Effect.gen(function* () {
    const command = lab.newCommand()
    let position = undefined
    for (const server of lab.servers) position = (yield* lab.start(server, command)) ?? position
    if (position === undefined) return yield* Effect.sleep(79)
    // It may never commit, so do not wait for ever.
    for (const pauseMillis of [10, 20, 50, 100, 200]) {
      const committed = lab.nCommitted(position.index)
      if (committed.count > 0) {
        if (committed.command === command) seen.push(command)
        // Commits take no virtual time here: a client that never paused would keep the clock from moving on.
        return yield* Effect.sleep(1)
      }
      yield* Effect.sleep(pauseMillis)
    }
  }).pipe(Effect.forever)

const churn = (lab: Lab) =>
  Effect.gen(function* () {
    const seen: Array<string> = []
    const clients = yield* Effect.forEach([1, 2, 3], () => Effect.forkChild(churnClient(lab, seen)))
    for (let step = 0; step < 20; step++) {
      if (yield* happens(0.2)) lab.disconnect(yield* oneOf(lab.servers))
      if (yield* happens(0.5)) {
        const server = yield* oneOf(lab.servers)
        yield* lab.restart(server)
        lab.connect(server)
      }
      if (yield* happens(0.2)) yield* lab.crash(yield* oneOf(lab.servers))
      yield* Effect.sleep(0.7 * labElectionTimeoutMillis)
    }
    yield* Effect.sleep(labElectionTimeoutMillis)
    lab.cluster.network.configure(LinkFaults.reliable)
    for (const server of lab.servers) {
      yield* lab.restart(server)
      lab.connect(server)
    }
    yield* Fiber.interruptAll(clients)
    yield* Effect.sleep(labElectionTimeoutMillis)

    yield* lab.one("the end", everywhere(lab))
    assert.isNotEmpty(seen)
    for (const server of lab.servers) {
      const log = new Set(lab.commands(server))
      assert.deepStrictEqual(
        seen.filter((command) => !log.has(command)),
        [],
        `lost at ${server}`
      )
    }
  })

lab(
  "no committed command of three clients is lost during crashes, restarts and disconnections",
  { size: 5 },
  churn
)

lab(
  "no committed command of three clients is lost during the same faults on an unreliable network",
  { size: 5, network: LinkFaults.unreliable },
  churn
)
