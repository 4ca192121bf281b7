/**
 * The matrix of planned operations: each of them under load, for each kind of state and each distance, on
 * virtual time. docs/guides/operate/run-a-cluster.md promises that none fails a call.
 */
import type { MembershipChange } from "@effect-raft/core/Membership"
import * as MemoryClientTransport from "@effect-raft/core/internal/service/ports/MemoryClientTransport"
import { RaftClientListener } from "@effect-raft/core/internal/service/ports/RaftClientTransport"
import { hasMachines } from "@effect-raft/node/internal/AnyNode"
import * as Launch from "@effect-raft/node/internal/Launch"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { expect, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Random from "effect/Random"
import * as Scope from "effect/Scope"
import { virtually } from "../ClusterTest.ts"
import * as TestStopwatch from "../TestStopwatch.ts"
import { withDelay } from "./ClientLinks.ts"
import * as Load from "./Load.ts"
import { type Running, states } from "./States.ts"

const electionTimeoutMillis = 1000
const members = ["n1", "n2", "n3"]
const spare = "n4"

/** Round trips in milliseconds. `n1` leads at first. */
export const distances = {
  "in one zone": { usual: 2, ofN3: 2 },
  "between regions": { usual: 70, ofN3: 70 },
  // The simulated network reports a closed connection without a delay, so the previous leader's wait of 200
  // ms must cover one and a half round trips.
  "with a far follower": { usual: 2, ofN3: 110 }
}

const makeOperator = (
  running: Running,
  load: Effect.Success<ReturnType<typeof Load.start>>,
  { maxStopMillis, problems }: { readonly maxStopMillis: number; readonly problems: Set<string> }
) => {
  const { cluster, node } = running

  /** As after SIGTERM under `NodeRaft.launch`, or else as when the node's layer is only released. */
  const stop = Effect.fnUntraced(function* (nodeId: string, isLaunched: boolean = true) {
    yield* load.takeOut(nodeId)
    const stopping = node(nodeId)
    const prepare = Launch.prepareStop(stopping, hasMachines(stopping) ? stopping.drainJobs : Effect.void)
    const [took] = yield* Effect.timed(
      Effect.andThen(isLaunched ? cluster.drive(prepare) : Effect.void, cluster.stop(nodeId))
    )
    if (Duration.toMillis(took) > maxStopMillis) problems.add(`a stop took ${Duration.toMillis(took)} ms`)
  })

  const restart = Effect.fnUntraced(function* (nodeId: string, isLaunched: boolean = true) {
    yield* stop(nodeId, isLaunched)
    yield* cluster.advance(500)
    // The start of a single voter may wait for its disk.
    yield* cluster.drive(cluster.start(nodeId))
    do yield* cluster.advance(200)
    while ((yield* node(nodeId).status).health.state !== "Healthy")
    load.putBack(nodeId)
  })

  const change = (wanted: MembershipChange) =>
    Effect.flatMap(cluster.awaitLeader(), (leader) => cluster.drive(node(leader).changeMembership(wanted)))

  const add = (autoPromote: boolean) =>
    Effect.andThen(
      change({ _tag: "AddLearner", nodeId: spare, address: cluster.addressOf(spare), autoPromote }),
      cluster.advance(2000)
    )

  /** Clients that are connected to the node stay there until it sends them away. */
  const remove = Effect.fnUntraced(function* (nodeId: string, how: MembershipChange) {
    yield* load.takeOut(nodeId)
    yield* change(how)
    yield* cluster.advance(1000)
    yield* stop(nodeId)
  })

  return { ...running, add, change, remove, restart }
}

type Operator = ReturnType<typeof makeOperator> & {
  readonly upgraded: Set<string>
  readonly voters: ReadonlyArray<string>
}
type Operation = (operator: Operator) => Effect.Effect<unknown, unknown>

const atNode = (role: string, nodeId: string): Record<string, Operation> => ({
  [`a restart of the ${role}`]: ({ restart }) => restart(nodeId),
  [`the release of the ${role}'s layer`]: ({ restart }) => restart(nodeId, false),
  [`the removal of the ${role}`]: ({ remove }) => remove(nodeId, { _tag: "Remove", nodeId }),
  [`the demotion of the ${role}`]: ({ change }) => change({ _tag: "Demote", nodeId }),
  [`the replacement of the ${role}`]: ({ add, remove }) => {
    const voters = [...members.filter((member) => member !== nodeId), spare]
    return Effect.andThen(add(false), remove(nodeId, { _tag: "ReplaceVoters", voters, mayRemove: [nodeId] }))
  },
  [`a backup of the ${role}`]: ({ backUp, cluster }) => cluster.drive(backUp(nodeId))
})

const operations: Record<string, Operation> = {
  ...atNode("leader", "n1"),
  ...atNode("follower", "n3"),
  "a transfer": ({ cluster, node }) => cluster.drive(node("n1").transferLeadership({ to: "n3" })),
  "a new member": ({ add }) => add(true),
  "a rolling restart": ({ restart }) => Effect.forEach(members, (nodeId) => restart(nodeId)),
  "an upgrade": ({ restart, upgraded, voters }) =>
    Effect.forEach(voters.toReversed(), (nodeId) => {
      upgraded.add(nodeId)
      return restart(nodeId)
    })
}

/** The others need a second voter, or leave the callers no node to go to. */
const withOneVoter = [
  "a restart of the leader",
  "the release of the leader's layer",
  "a backup of the leader",
  "a new member",
  "an upgrade"
]

export type Case = readonly [
  operation: string,
  state: keyof typeof states,
  distance: keyof typeof distances,
  size?: "with one voter"
]

const keysOf = <Key extends string>(record: Record<Key, unknown>) => Object.keys(record) as Array<Key>

const withThreeVoters = keysOf(operations)
  .flatMap((operation) =>
    keysOf(states).flatMap((state) => keysOf(distances).map((distance): Case => [operation, state, distance]))
  )
  // The store and the engine have only one release here.
  .filter(([operation, state]) => operation !== "an upgrade" || state === "memory" || state === "sql")
  // The promise leaves this out: only `launch` waits for a far follower.
  .filter(
    ([operation, , distance]) =>
      operation !== "the release of the leader's layer" || distance !== "with a far follower"
  )

export const allCases: ReadonlyArray<Case> = [
  ...withThreeVoters,
  ...withThreeVoters
    .filter(
      ([operation, , distance]) => withOneVoter.includes(operation) && distance !== "with a far follower"
    )
    .map(([operation, state, distance]): Case => [operation, state, distance, "with one voter"])
]

const linkOf = (roundTripMillis: number): LinkFaults.LinkSettings => {
  const delay = [roundTripMillis / 2, 0.55 * roundTripMillis] as const
  return { ...LinkFaults.reliable, requestDelayMillis: delay, replyDelayMillis: delay, inOrder: true }
}

const run = Effect.fnUntraced(function* ([operation, state, distance, size]: Case, seed: string) {
  const voters = size === undefined ? members : ["n1"]
  const { ofN3, usual } = distances[distance]
  const problems = new Set<string>()
  const upgraded = new Set<string>()
  const { listen, transport } = yield* MemoryClientTransport.make
  let isLoaded = false
  let beforeClosing: Effect.Effect<void> = Effect.void
  const withListener = Effect.provideService(RaftClientListener, {
    address: null,
    serve: (service) =>
      Effect.andThen(
        listen(service.handshake().nodeId, service),
        Effect.addFinalizer(() => beforeClosing)
      )
  })
  const running = yield* states[state](
    {
      size: voters.length,
      spares: members.length + 1 - voters.length,
      seed,
      trace: false,
      isDeterministic: false,
      network: linkOf(usual),
      attributesOf: (nodeId) => ({ client: nodeId }),
      config: {
        electionTimeoutMillis,
        heartbeatIntervalMillis: electionTimeoutMillis / 5,
        requestTimeoutMillis: 3 * electionTimeoutMillis,
        snapshotEveryEntries: 150,
        snapshotTrailingEntries: 50
      },
      observeNetwork: (event) => {
        if (isLoaded && event._tag === "Sent" && event.message._tag === "PreVote")
          problems.add(`${event.from} began an election by timeout`)
      }
    },
    upgraded
  ).pipe(withListener)
  const { cluster } = running
  yield* cluster.awaitLeader({ among: ["n1"] })
  for (const other of ["n1", "n2", spare]) {
    cluster.network.configureLink({ from: "n3", to: other }, linkOf(ofN3))
    cluster.network.configureLink({ from: other, to: "n3" }, linkOf(ofN3))
  }
  // Otherwise a single voter would commit in no time, and a stop would never meet a command in its log.
  if (voters.length === 1) yield* cluster.disk.setWriteLatency(cluster.ownerOf("n1"), 20)
  yield* cluster.advance(1000)

  // Closing a session or releasing a lock takes time.
  const callers = yield* Effect.acquireRelease(Scope.make(), (scope) =>
    Effect.orDie(cluster.drive(Scope.close(scope, Exit.void), { within: "1 minute" }))
  )
  // Calls within a zone take hardly any time, so longer pauses keep their number down. A single voter has its
  // disk for that.
  const options = {
    members: voters,
    problems,
    transport: withDelay(transport, usual / 2),
    pauseMillis: usual === 2 && voters.length > 1 ? 200 : 20
  }
  const load = yield* Scope.provide(Load.start(running, options), callers)
  // The clients behind the balancer first try to reach the leader.
  yield* cluster.advance(2000 + (yield* Random.nextIntBetween(0, 200)))
  isLoaded = true
  beforeClosing = load.wakeIdleCallers
  const operator = makeOperator(running, load, { problems, maxStopMillis: 400 + 8 * ofN3 })
  yield* withListener(operations[operation]!({ ...operator, upgraded, voters }))
  // A lock that is no longer renewed is lost within its ttl.
  yield* cluster.advance(state === "store" ? 4000 : 1000)
  yield* load.check
  return Array.from(problems)
})

/** Defines the test of a case. */
export const test = (given: Case): void => {
  const [operation, ...conditions] = given
  const name = `${operation} fails no call: ${conditions.join(", ")}`
  const seed = `${process.env["RAFT_SEED"] ?? ""}${name}`
  it.effect(name, () =>
    Effect.map(TestStopwatch.provide(virtually(seed, run(given, seed))), (problems) =>
      expect(problems).toEqual([])
    )
  )
}
