/**
 * A local cluster of server processes, as a benchmark scenario sees it. `RaftCluster.ts` and `EtcdCluster.ts`
 * both implement this interface, so that one scenario can measure either system. The functions below start a
 * cluster, find its leader, and reserve ports for it.
 */
import * as Effect from "effect/Effect"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import type { LoadSpec } from "../load/LoadSpec.ts"
import { BenchFailed } from "../Scenario.ts"
import type { Member } from "./Member.ts"

/** The protocol in which the load generator, the process that runs the clients, calls the servers. */
export type Protocol = LoadSpec["protocol"]

export interface Cluster {
  /** The name of the system in measurements and tables, such as "etcd". */
  readonly subject: string
  readonly protocol: Protocol
  readonly members: ReadonlyArray<Member>
  /** The address at which this member serves `protocol`, such as "127.0.0.1:7201". */
  readonly addressOf: (member: Member) => string
  /** Finds the current leader, and waits if there is none yet; see `findLeader`. */
  readonly leader: Effect.Effect<Member, BenchFailed>
  /** The time of the latest election, in milliseconds since the epoch. Only our servers provide it. */
  readonly electedMillis?: Effect.Effect<number, BenchFailed>
}

/** Starts all members concurrently, and waits until they listen and one of them is the leader. */
export const startAll = (cluster: Cluster): Effect.Effect<void, BenchFailed> =>
  Effect.andThen(
    Effect.forEach(cluster.members, ({ start }) => start, { concurrency: "unbounded", discard: true }),
    cluster.leader
  )

const pollMillis = 20
const leaderTimeoutMillis = 30_000

/** Polls all members with `isLeader` until one is the leader. Fails after `leaderTimeoutMillis`. */
export const findLeader = <M extends Member>(
  members: ReadonlyArray<M>,
  isLeader: (member: M) => Effect.Effect<boolean>
): Effect.Effect<M, BenchFailed> => {
  const poll: Effect.Effect<M> = Effect.suspend(() =>
    Effect.filter(members, isLeader, { concurrency: "unbounded" })
  ).pipe(
    Effect.flatMap(([leader]) =>
      leader === undefined ? Effect.delay(poll, pollMillis) : Effect.succeed(leader)
    )
  )
  return Effect.timeoutOrElse(poll, {
    duration: leaderTimeoutMillis,
    orElse: () => Effect.fail(new BenchFailed({ message: `No leader within ${leaderTimeoutMillis} ms` }))
  })
}

/** Reserves `count` consecutive ports until the Scope closes, and returns them. */
export const reservePorts = (count: number) => {
  const portsFrom = (base: number) => Array.from({ length: count }, (_, offset) => base + offset)
  // `Ports.reserve` picks the base port, and returns only that.
  return Effect.mapBoth(Ports.reserve(portsFrom), {
    onSuccess: portsFrom,
    onFailure: () => new BenchFailed({ message: `Found no ${count} consecutive free ports` })
  })
}
