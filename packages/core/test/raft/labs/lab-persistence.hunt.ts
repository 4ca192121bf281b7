/**
 * The long, random persistence tests of the Raft labs in MIT's course 6.5840 (part 3C). This file is a
 * _hunt_, which only `pnpm hunt` runs. The numbers of rounds, the probabilities and the pauses follow the
 * labs.
 *
 * `LabHarness` runs real nodes, which the labs call _servers_, on a simulated network and simulated disks, in
 * virtual time. Its `lab.one(command, options)` gets one command committed, and fails unless
 * `expectedServers` servers apply it within 10 seconds. The harness also checks throughout that all servers
 * apply the same entry at each index.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Random from "effect/Random"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { lab, type Lab, labElectionTimeoutMillis } from "../../support/LabHarness.ts"

/** The quorum of the five servers that each test has. */
const majority = 3

/** Options for `lab.one`: all servers must apply the command. */
const onAllServers = (lab: Lab) => ({ expectedServers: lab.servers.length, retry: true })

const pickRandom = <A>(items: ReadonlyArray<A>): Effect.Effect<A> =>
  Effect.map(Random.nextIntBetween(0, items.length, { halfOpen: true }), (i) => items[i]!)

const happensWithProbability = (probability: number): Effect.Effect<boolean> =>
  Effect.map(Random.next, (drawn) => drawn < probability)

/** Sleeps for less than 13 ms, or one time in ten for up to half an election timeout. */
const sleepRandomly = Effect.gen(function* () {
  const limitMillis = (yield* happensWithProbability(0.1)) ? labElectionTimeoutMillis / 2 : 13
  yield* Effect.sleep(yield* Random.nextIntBetween(0, limitMillis, { halfOpen: true }))
})

/** Offers a new command to every server. Returns the last server that accepted it as leader, if any did. */
const startEverywhere = (lab: Lab) =>
  Effect.gen(function* () {
    let leader: NodeId | undefined
    const command = lab.newCommand()
    for (const server of lab.servers) {
      const entry = yield* lab.start(server, command)
      if (entry !== undefined) leader = server
    }
    return leader
  })

// In figure 8 of the Raft paper, leaders fail before they have committed their entries, and later leaders
// overwrite those entries. The next two tests provoke that at random. In each round, the leader, if there is
// one, gets a command, and may fail soon afterwards.
lab(
  "figure 8: the servers agree after the leader has crashed a thousand times right after an append",
  { size: 5 },
  (lab) =>
    Effect.gen(function* () {
      yield* lab.one(lab.newCommand(), { expectedServers: 1, retry: true })
      for (let round = 0; round < 1000; round++) {
        const leader = yield* startEverywhere(lab)
        yield* sleepRandomly
        if (leader !== undefined) yield* lab.crash(leader)
        if (lab.servers.filter(lab.isUp).length < majority) yield* lab.restart(yield* pickRandom(lab.servers))
      }
      yield* Effect.forEach(lab.servers, lab.restart)
      yield* lab.one("the end", onAllServers(lab))
    })
)

lab(
  "figure 8: the servers agree after 1,000 rounds on an unreliable network that also reorders messages",
  { size: 5, network: LinkFaults.unreliable },
  (lab) =>
    Effect.gen(function* () {
      yield* lab.one(lab.newCommand(), { expectedServers: 1, retry: true })
      for (let round = 0; round < 1000; round++) {
        // From here on, two thirds of the replies are also held back, so that later ones overtake them.
        if (round === 200) lab.cluster.network.configure(LinkFaults.longReordering)
        const leader = yield* startEverywhere(lab)
        yield* sleepRandomly
        if (leader !== undefined && (yield* happensWithProbability(0.5))) lab.disconnect(leader)
        if (lab.servers.filter(lab.isConnected).length < majority) lab.connect(yield* pickRandom(lab.servers))
      }
      lab.servers.forEach(lab.connect)
      yield* lab.one("the end", onAllServers(lab))
    })
)

/**
 * A client that proposes one command after another until it is interrupted. It adds each command that it has
 * seen committed to `confirmed`.
 */
const runClient = (lab: Lab, confirmed: Array<string>) =>
  Effect.gen(function* () {
    const command = lab.newCommand()
    let entry = undefined
    for (const server of lab.servers) {
      const appended = yield* lab.start(server, command)
      if (appended !== undefined) entry = appended
    }
    // No server has accepted the command, so wait a little for a leader.
    if (entry === undefined) return yield* Effect.sleep(79)

    // The entry may never be committed, so give up after a few checks.
    for (const pauseMillis of [10, 20, 50, 100, 200]) {
      const committed = lab.nCommitted(entry.index)
      if (committed.count > 0) {
        // Another leader may have put a different command at this index.
        if (committed.command === command) confirmed.push(command)
        // Commits take no virtual time here: a client that never paused would keep the clock from moving on.
        return yield* Effect.sleep(1)
      }
      yield* Effect.sleep(pauseMillis)
    }
  }).pipe(Effect.forever)

/** The labs' "churn" test: three clients propose commands while servers fail and return at random. */
const churn = (lab: Lab) =>
  Effect.gen(function* () {
    const confirmed: Array<string> = []
    const clients = yield* Effect.forEach([1, 2, 3], () => Effect.forkChild(runClient(lab, confirmed)))

    // Disconnect, restore and crash random servers.
    for (let step = 0; step < 20; step++) {
      if (yield* happensWithProbability(0.2)) lab.disconnect(yield* pickRandom(lab.servers))
      if (yield* happensWithProbability(0.5)) {
        const server = yield* pickRandom(lab.servers)
        yield* lab.restart(server)
        lab.connect(server)
      }
      if (yield* happensWithProbability(0.2)) yield* lab.crash(yield* pickRandom(lab.servers))
      yield* Effect.sleep(0.7 * labElectionTimeoutMillis)
    }
    yield* Effect.sleep(labElectionTimeoutMillis)

    // Repair everything, and stop the clients.
    lab.cluster.network.configure(LinkFaults.reliable)
    for (const server of lab.servers) {
      yield* lab.restart(server)
      lab.connect(server)
    }
    yield* Fiber.interruptAll(clients)
    yield* Effect.sleep(labElectionTimeoutMillis)

    // Every server must have applied every command that a client has seen committed.
    yield* lab.one("the end", onAllServers(lab))
    assert.isNotEmpty(confirmed)
    for (const server of lab.servers) {
      const applied = new Set(lab.commands(server))
      const lost = confirmed.filter((command) => !applied.has(command))
      assert.deepStrictEqual(lost, [], `lost at ${server}`)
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
