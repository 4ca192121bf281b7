/**
 * Lets us port the tests of the Raft labs in MIT's course 6.5840 almost line by line. It keeps the names of
 * their tester, such as `checkOneLeader`, `start`, `nCommitted` and `one`, and calls a node a _server_.
 *
 * Each server runs the public `Raft` service, and `LabService` reads the committed entries from its
 * `applyCh`. A test sleeps as it does in the labs, but on virtual time, of which it may use two minutes.
 * Three things differ from the labs:
 *
 * - A leader's first entry is a no-op, so the first command is not at index 1. `commandCountUpTo` converts an
 *   index.
 * - The labs count RPCs. Here a request and its reply are two messages, so `rpcs` counts the requests.
 * - Our transports normally tell a node when it has lost a peer. The labs' network does not, so that is
 *   turned off (`notifyLost: false`).
 *
 * Every step of every server is also checked against the safety properties in figure 3 of the Raft paper.
 */
import { assert } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import type { EntryId } from "../../src/internal/raft/model/LogEntry.ts"
import type { LogIndex } from "../../src/internal/raft/model/LogIndex.ts"
import * as LogIndexModule from "../../src/internal/raft/model/LogIndex.ts"
import type { NodeId } from "../../src/internal/raft/model/NodeId.ts"
import { isReply, RaftMessage } from "../../src/internal/raft/model/RaftMessage.ts"
import type { Term } from "../../src/internal/raft/model/Term.ts"
import type { ServiceCluster } from "@effect-raft/testing/internal/cluster/ServiceCluster"
import { type ServiceClusterOptions, serviceClusterTest } from "../../../../tests/support/ClusterTest.ts"
import * as LabService from "./LabService.ts"

/** The command at a log index, if there is one, and how many servers have applied it. */
export interface Committed {
  readonly count: number
  readonly command: string | undefined
}

/** What a test uses to control and examine its servers. */
export interface Lab {
  readonly cluster: ServiceCluster
  readonly servers: ReadonlyArray<NodeId>

  /**
   * Waits until a connected server is leader, and returns the one with the newest term. Fails if two servers
   * lead the same term, or if there is no leader within about 5 seconds.
   */
  readonly checkOneLeader: Effect.Effect<NodeId>
  /** The term, which all connected servers must agree on. */
  readonly checkTerms: Effect.Effect<Term>
  /** Checks that no connected server is leader. */
  readonly checkNoLeader: Effect.Effect<void>

  /** How many servers have applied a command at `index`. */
  readonly nCommitted: (index: LogIndex) => Committed
  /**
   * The commands that a server has applied, in order, including those that it has restored from a snapshot.
   */
  readonly commands: (server: NodeId) => ReadonlyArray<string>
  /** How often a leader's snapshot has replaced the state of a server. */
  readonly installs: () => number
  /** The size of the log on a server's disk. */
  readonly logBytes: (server: NodeId) => Effect.Effect<number>
  /** The index that an applied command would have in the labs: 1 for the first command, and so on. */
  readonly commandCountUpTo: (index: LogIndex) => number
  /**
   * The labs' `Start`. It appends a command to the server's log, and returns the new entry's index and term
   * without waiting for the commit. Returns `undefined` if the server refuses, for example because it is not
   * the leader.
   */
  readonly start: (server: NodeId, command: string) => Effect.Effect<EntryId | undefined>
  /** As `start`, at a server that must be the leader. */
  readonly startAtLeader: (server: NodeId, command: string) => Effect.Effect<EntryId>
  /**
   * Gets one command committed by at least `expectedServers` and gives its index. With `retry` it is proposed
   * again if it was lost; without `retry` that fails the test. Fails after 10 seconds.
   */
  readonly one: (
    command: string,
    options: { readonly expectedServers: number; readonly retry: boolean }
  ) => Effect.Effect<LogIndex>

  /** Cuts a server off from all others. It keeps running. */
  readonly disconnect: (server: NodeId) => void
  readonly connect: (server: NodeId) => void
  readonly isConnected: (server: NodeId) => boolean
  /** Stops a server like a power failure, which loses the writes that it has not synced. */
  readonly crash: (server: NodeId) => Effect.Effect<void>
  /** Starts a server that is down, on what its disk holds. It stays disconnected if it was. */
  readonly restart: (server: NodeId) => Effect.Effect<void>
  readonly isUp: (server: NodeId) => boolean
  /** The server `steps` after this one, in a ring. */
  readonly after: (server: NodeId, steps: number) => NodeId

  /** The number of messages sent so far that are not replies. */
  readonly rpcs: () => number
  /** Bytes sent so far, replies included. */
  readonly bytes: () => number
  /** A command that was not used before. */
  readonly newCommand: () => string
}

/** Defines a test on `options.size` servers. It also fails as soon as a check of `LabService` does. */
export const lab = <E>(
  name: string,
  { snapshotEvery, ...options }: Omit<ServiceClusterOptions, "app" | "notifyLost"> & LabService.Options,
  body: (lab: Lab) => Effect.Effect<void, E>
): void => {
  const service = LabService.make({ snapshotEvery })
  serviceClusterTest(name, { ...options, app: service.layer, notifyLost: false }, (cluster) =>
    cluster.drive(Effect.raceFirst(service.failed, body(make(cluster, service))), { within: "2 minutes" })
  )
}

/** The election timeout that the labs' tests assume. They sleep for multiples of it. */
export const labElectionTimeoutMillis = 1000

/** How long `one` keeps trying, as in the labs. */
const agreementTimeoutMillis = 10_000

/** How long `one` waits for a command that a leader has accepted, before it regards it as lost. */
const commitTimeoutMillis = 2000

const make = (cluster: ServiceCluster, service: LabService.LabService): Lab => {
  const servers = cluster.nodeIds
  const cutOff = new Set<NodeId>()
  let commandNumber = 0

  const isUp = cluster.isUp
  const isConnected = (server: NodeId) => !cutOff.has(server)
  const reachable = () => servers.filter((server) => isUp(server) && isConnected(server))
  const termOf = (server: NodeId) => cluster.state(server).currentTerm
  const leaders = () => reachable().filter((server) => cluster.state(server).role._tag === "Leader")

  const checkOneLeader = Effect.gen(function* () {
    for (let attempt = 0; attempt < 10; attempt++) {
      yield* Effect.sleep(450 + (yield* Random.nextIntBetween(0, 100)))
      const currentLeaders = leaders()
      const terms = currentLeaders.map(termOf)
      assert.strictEqual(
        new Set(terms).size,
        terms.length,
        `two leaders in one term: ${currentLeaders.join(", ")}`
      )
      const newestTerm = Math.max(...terms)
      const newestLeader = currentLeaders.find((server) => termOf(server) === newestTerm)
      if (newestLeader !== undefined) return newestLeader
    }
    return assert.fail("expected one leader, got none")
  })

  const nCommitted = (index: LogIndex): Committed => {
    const command = service.commandAt(index)
    if (command === undefined) return { count: 0, command }
    // A server with a snapshot has applied the entries that it covers.
    return { count: servers.filter((server) => service.stateOf(server).index >= index).length, command }
  }

  const start = (server: NodeId, command: string) =>
    isUp(server)
      ? Effect.catch(cluster.local(server).start(LabService.encode(command)), () => Effect.undefined)
      : Effect.undefined

  const startAtLeader = (server: NodeId, command: string) =>
    Effect.map(start(server, command), (position) => position ?? assert.fail(`${server} refused ${command}`))

  /** Offers a command to each reachable server in turn, until one accepts it. */
  const startAnywhere = Effect.fnUntraced(function* (command: string) {
    for (const server of reachable()) {
      const position = yield* start(server, command)
      if (position !== undefined) return position
    }
    return undefined
  })

  /** Waits until `expectedServers` have applied `command` at `index`. Returns false after the timeout. */
  const awaitCommitted = Effect.fnUntraced(function* (
    index: LogIndex,
    command: string,
    expectedServers: number
  ) {
    const giveUpMillis = (yield* Clock.currentTimeMillis) + commitTimeoutMillis
    while ((yield* Clock.currentTimeMillis) < giveUpMillis) {
      const committed = nCommitted(index)
      if (committed.count >= expectedServers && committed.command === command) return true
      yield* Effect.sleep(20)
    }
    return false
  })

  const one: Lab["one"] = Effect.fnUntraced(function* (command, { expectedServers, retry }) {
    const giveUpMillis = (yield* Clock.currentTimeMillis) + agreementTimeoutMillis
    while ((yield* Clock.currentTimeMillis) < giveUpMillis) {
      const position = yield* startAnywhere(command)
      if (position === undefined) {
        yield* Effect.sleep(50)
        continue
      }
      if (yield* awaitCommitted(position.index, command, expectedServers)) return position.index
      if (!retry) break
    }
    return assert.fail(`${expectedServers} servers did not agree on "${command}"`)
  })

  return {
    cluster,
    servers,
    checkOneLeader,
    checkTerms: Effect.sync(() => {
      const terms = reachable().map(termOf)
      for (const term of terms) assert.strictEqual(term, terms[0], "servers disagree on the term")
      return terms[0]!
    }),
    checkNoLeader: Effect.sync(() => assert.deepStrictEqual(leaders(), [])),
    nCommitted,
    commands: (server) => service.stateOf(server).commands,
    installs: service.installs,
    commandCountUpTo: (index) => service.commandsUpTo(index).length,
    logBytes: (server) =>
      Effect.map(cluster.disk.durable(cluster.ownerOf(server)), ({ blocks }) =>
        blocks.reduce((sum, block) => sum + block.bytes.byteLength, 0)
      ),
    start,
    startAtLeader,
    one,
    disconnect: (server) => {
      cutOff.add(server)
      cluster.network.isolate(server)
    },
    connect: (server) => {
      cutOff.delete(server)
      cluster.network.rejoin(server)
    },
    isConnected,
    crash: (server) => cluster.kill(server),
    restart: (server) =>
      Effect.suspend(() => (isUp(server) ? Effect.void : Effect.orDie(cluster.start(server)))),
    isUp,
    after: (server, steps) => servers[(servers.indexOf(server) + steps) % servers.length]!,
    rpcs: () => requestTags.reduce((total, tag) => total + cluster.network.traffic({ tag }).messages, 0),
    bytes: () => cluster.network.traffic().bytes,
    newCommand: () => {
      commandNumber += 1
      return `command ${commandNumber}`
    }
  }
}

/** The tags of all messages that are not replies. They include the messages that expect no reply. */
const requestTags = RaftMessage.members
  .map(({ fields }) => fields._tag.schema.literal)
  .filter((tag) => !isReply(tag))

/** The index after this one. */
export const next = (index: LogIndex): LogIndex => LogIndexModule.plus(index, 1)
