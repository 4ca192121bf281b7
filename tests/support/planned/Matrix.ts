/**
 * Tests the promise of docs/guides/operate/run-a-cluster.md that a _planned operation_, such as a restart, an
 * upgrade or a change of members, fails no call.
 *
 * The _matrix_ combines each operation with each kind of replicated state (`States.ts`) and each distance
 * between the nodes. One such _case_ starts a cluster, puts it under load (`Load.ts`), and performs the
 * operation. It passes if it finds no _problem_: a failed call, a wrong result, a slow stop, or an election
 * that began with a timeout. The nodes and clients are real, but the network, the disks and the time are
 * simulated.
 *
 * `tests/faults/planned-operations.faults.test.ts` runs the matrix, and
 * `packages/node/test/planned-operations.slow.test.ts` runs a few of its cases.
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
import { onVirtualTime } from "../ClusterTest.ts"
import * as TestStopwatch from "../TestStopwatch.ts"
import { withDelay } from "./ClientLinks.ts"
import * as Load from "./Load.ts"
import { lockTtlMillis, type Running, states } from "./States.ts"

const electionTimeoutMillis = 1000
/**
 * The voters of a cluster of three. `n1` is the first leader, and `n3` is the follower that operations act
 * on.
 */
const members = ["n1", "n2", "n3"]
/** A node that is not a member until an operation adds it. */
const spare = "n4"

/**
 * The round-trip times in milliseconds. `ofN3` applies between `n3` and the other nodes. `usual` applies
 * between the other nodes, and between clients and all nodes.
 */
export const distances = {
  "in one zone": { usual: 2, ofN3: 2 },
  "between regions": { usual: 70, ofN3: 70 },
  // After a transfer, a stopping leader stays for 200 ms, a fifth of the election timeout, to refuse the
  // commands that followers still forward to it. The simulated network reports a closed connection without a
  // delay, so those 200 ms must cover one and a half round trips. That limits how far away `n3` can be.
  "with a far follower": { usual: 2, ofN3: 110 }
}

/**
 * How a node is stopped. "SIGTERM" imitates that signal under `NodeRaft.launch`, which runs
 * `Launch.prepareStop` before it releases the node's layer. "LayerRelease" only releases the layer.
 */
type StopKind = "SIGTERM" | "LayerRelease"

/** The steps of which the operations consist, each done as the guide tells an operator to do it. */
const makeOperator = (
  running: Running,
  load: Effect.Success<ReturnType<typeof Load.start>>,
  { maxStopMillis, problems }: { readonly maxStopMillis: number; readonly problems: Set<string> }
) => {
  const { cluster, node } = running

  /**
   * Takes a node out of service and stops it. Reports a problem if the stop takes more than `maxStopMillis`.
   */
  const stop = Effect.fnUntraced(function* (nodeId: string, kind: StopKind = "SIGTERM") {
    yield* load.takeOut(nodeId)
    const stopping = node(nodeId)
    const drainJobs = hasMachines(stopping) ? stopping.drainJobs : Effect.void
    const prepare = kind === "SIGTERM" ? cluster.drive(Launch.prepareStop(stopping, drainJobs)) : Effect.void
    const [duration] = yield* Effect.timed(Effect.andThen(prepare, cluster.stop(nodeId)))
    const stopMillis = Duration.toMillis(duration)
    if (stopMillis > maxStopMillis) problems.add(`a stop took ${stopMillis} ms`)
  })

  /** Stops a node for half a second, starts it, and puts it back into service once it is healthy. */
  const restart = Effect.fnUntraced(function* (nodeId: string, kind: StopKind = "SIGTERM") {
    yield* stop(nodeId, kind)
    yield* cluster.advance(500)
    // The start of a single voter may wait for its slow disk, so `drive` must advance the time meanwhile.
    yield* cluster.drive(cluster.start(nodeId))
    do {
      yield* cluster.advance(200)
    } while ((yield* node(nodeId).status).health.state !== "Healthy")
    load.putBack(nodeId)
  })

  const changeMembers = (wanted: MembershipChange) =>
    Effect.flatMap(cluster.awaitLeader(), (leader) => cluster.drive(node(leader).changeMembership(wanted)))

  /** Adds the spare node as a learner, and gives it two seconds to catch up. */
  const addSpare = ({ autoPromote }: { readonly autoPromote: boolean }) =>
    Effect.andThen(
      changeMembers({ _tag: "AddLearner", nodeId: spare, address: cluster.addressOf(spare), autoPromote }),
      cluster.advance(2000)
    )

  /**
   * Removes a node with the change `removal`, and stops it a second later. Taking it out of service does not
   * close existing connections, so its clients stay until the node itself sends them away.
   */
  const remove = Effect.fnUntraced(function* (nodeId: string, removal: MembershipChange) {
    yield* load.takeOut(nodeId)
    yield* changeMembers(removal)
    yield* cluster.advance(1000)
    yield* stop(nodeId)
  })

  return { ...running, addSpare, changeMembers, remove, restart }
}

type Operator = ReturnType<typeof makeOperator> & {
  /** The nodes that run the next release when they start again. */
  readonly upgraded: Set<string>
  readonly voters: ReadonlyArray<string>
}
type Operation = (operator: Operator) => Effect.Effect<unknown, unknown>

/** The operations that act on one node. `role` is the word for that node in their names. */
const operationsOn = (role: string, nodeId: string): Record<string, Operation> => ({
  [`a restart of the ${role}`]: ({ restart }) => restart(nodeId),
  [`the release of the ${role}'s layer`]: ({ restart }) => restart(nodeId, "LayerRelease"),
  [`the removal of the ${role}`]: ({ remove }) => remove(nodeId, { _tag: "Remove", nodeId }),
  [`the demotion of the ${role}`]: ({ changeMembers }) => changeMembers({ _tag: "Demote", nodeId }),
  [`the replacement of the ${role}`]: ({ addSpare, remove }) => {
    const voters = [...members.filter((member) => member !== nodeId), spare]
    return Effect.andThen(
      addSpare({ autoPromote: false }),
      remove(nodeId, { _tag: "ReplaceVoters", voters, mayRemove: [nodeId] })
    )
  },
  [`a backup of the ${role}`]: ({ backUp, cluster }) => cluster.drive(backUp(nodeId))
})

/** All planned operations, by the name that they have in the titles of the tests. */
const operations: Record<string, Operation> = {
  ...operationsOn("leader", "n1"),
  ...operationsOn("follower", "n3"),
  "a transfer": ({ cluster, node }) => cluster.drive(node("n1").transferLeadership({ to: "n3" })),
  "a new member": ({ addSpare }) => addSpare({ autoPromote: true }),
  "a rolling restart": ({ restart }) => Effect.forEach(members, (nodeId) => restart(nodeId)),
  // Unlike the rolling restart, the upgrade begins with the followers.
  "an upgrade": ({ restart, upgraded, voters }) =>
    Effect.forEach(voters.toReversed(), (nodeId) => {
      upgraded.add(nodeId)
      return restart(nodeId)
    })
}

/**
 * The operations that are also tested on a cluster with one voter. The others need a second voter, or would
 * leave the callers no node to go to.
 */
const operationsForOneVoter = [
  "a restart of the leader",
  "the release of the leader's layer",
  "a backup of the leader",
  "a new member",
  "an upgrade"
]

/** One test of the matrix. Without `size`, the cluster has three voters. */
export type Case = readonly [
  operation: string,
  state: keyof typeof states,
  distance: keyof typeof distances,
  size?: "with one voter"
]

const keysOf = <Key extends string>(record: Record<Key, unknown>) => Object.keys(record) as Array<Key>

const allCombinations = keysOf(operations).flatMap((operation) =>
  keysOf(states).flatMap((state) => keysOf(distances).map((distance): Case => [operation, state, distance]))
)

const worksWithThreeVoters = ([operation, state, distance]: Case): boolean => {
  // The key-value store and the storage engine have only one release here.
  if (operation === "an upgrade") return state === "memory" || state === "sql"
  // The guide excludes this from its promise: only under `NodeRaft.launch` does a leader wait for a far
  // follower.
  if (operation === "the release of the leader's layer") return distance !== "with a far follower"
  return true
}

const worksWithOneVoter = ([operation, , distance]: Case): boolean =>
  operationsForOneVoter.includes(operation) && distance !== "with a far follower"

const casesWithThreeVoters = allCombinations.filter(worksWithThreeVoters)
const casesWithOneVoter = casesWithThreeVoters
  .filter(worksWithOneVoter)
  .map(([operation, state, distance]): Case => [operation, state, distance, "with one voter"])

export const allCases: ReadonlyArray<Case> = [...casesWithThreeVoters, ...casesWithOneVoter]

/**
 * A link that loses and reorders nothing. Each direction takes half the round trip, plus up to 10 % of
 * jitter.
 */
const linkOf = (roundTripMillis: number): LinkFaults.LinkSettings => {
  const delay = [roundTripMillis / 2, 0.55 * roundTripMillis] as const
  return { ...LinkFaults.reliable, requestDelayMillis: delay, replyDelayMillis: delay, inOrder: true }
}

/** Runs one case, and returns the problems that it has found. */
const run = Effect.fnUntraced(function* ([operation, state, distance, size]: Case, seed: string) {
  const voters = size === undefined ? members : ["n1"]
  const { ofN3, usual } = distances[distance]
  const problems = new Set<string>()
  const upgraded = new Set<string>()

  // Start the cluster. Each node listens for clients on an in-memory transport, with its id as the endpoint.
  const { listen, transport } = yield* MemoryClientTransport.make
  /** Set when the operation begins. An election by timeout is a problem only from then on. */
  let hasOperationBegun = false
  /**
   * Runs just before a stopping node closes its clients' connections. It is set when the operation begins.
   */
  let beforeClosing: Effect.Effect<void> = Effect.void
  const withListener = Effect.provideService(RaftClientListener, {
    address: null,
    serve: (service) =>
      Effect.andThen(
        listen(service.handshake().nodeId, service),
        // Finalizers run in reverse order, so this one runs before that of `listen`.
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
        // These are small, so that the nodes take snapshots and compact their logs during a short run.
        snapshotEveryEntries: 150,
        snapshotTrailingEntries: 50
      },
      observeNetwork: (event) => {
        // A transfer of the leadership skips the pre-vote, so a `PreVote` shows that a node has timed out.
        if (hasOperationBegun && event._tag === "Sent" && event.message._tag === "PreVote")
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

  // Start the load. Its callers get a Scope of their own, which is closed under `drive`, because closing a
  // session or releasing a lock needs the virtual time to advance.
  const callersScope = yield* Effect.acquireRelease(Scope.make(), (scope) =>
    Effect.orDie(cluster.drive(Scope.close(scope, Exit.void), { within: "1 minute" }))
  )
  // Calls within a zone take hardly any time, so longer pauses must keep their number down. With a single
  // voter, the slow disk already does that.
  const areCallsFast = usual === distances["in one zone"].usual && voters.length > 1
  const loadOptions = {
    members: voters,
    problems,
    transport: withDelay(transport, usual / 2),
    maxWritePauseMillis: areCallsFast ? 200 : 20
  }
  const load = yield* Scope.provide(Load.start(running, loadOptions), callersScope)
  // Let the clients settle: those behind the balancer first try in vain to reach the leader directly. The
  // random part varies the moment at which the operation begins.
  yield* cluster.advance(2000 + (yield* Random.nextIntBetween(0, 200)))

  // Perform the operation.
  hasOperationBegun = true
  beforeClosing = load.wakeIdleCallers
  // This allows for the leader's wait of 200 ms after its transfer, and for several of the longest round
  // trips.
  const maxStopMillis = 400 + 8 * ofN3
  const operator = makeOperator(running, load, { problems, maxStopMillis })
  yield* withListener(operations[operation]!({ ...operator, upgraded, voters }))

  // Let the load continue for a while, and check the result. If the operation has ended the renewals of a
  // lock in the key-value store, the loss can take the lock's whole time to live to show.
  yield* cluster.advance(state === "store" ? lockTtlMillis : 1000)
  yield* load.check
  return Array.from(problems)
})

/**
 * Defines the test of one case. The title is also the seed, so rewording it changes the run. Set `RAFT_SEED`
 * to try other seeds.
 */
export const test = (testCase: Case): void => {
  const [operation, ...conditions] = testCase
  const title = `${operation} fails no call: ${conditions.join(", ")}`
  const seed = `${process.env["RAFT_SEED"] ?? ""}${title}`
  it.effect(title, () => {
    // `onVirtualTime` provides the virtual time and the seeded random numbers. `TestStopwatch` makes SQL
    // statements take no time, so that a slow host cannot change the run.
    const findProblems = TestStopwatch.provide(onVirtualTime(seed, run(testCase, seed)))
    return Effect.map(findProblems, (problems) => expect(problems).toEqual([]))
  })
}
