/**
 * Servers of one kind, as a scenario sees them: their names, the leader, and the addresses for clients.
 */
import * as Effect from "effect/Effect"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import type { LoadSpec } from "../load/LoadSpec.ts"
import { BenchFailed } from "../Scenario.ts"
import type { Member } from "./Member.ts"

/** How the load generator talks to the servers. */
export type Protocol = LoadSpec["protocol"]

export interface Cluster {
  /** How it is called in the tables. */
  readonly subject: string
  readonly protocol: Protocol
  readonly members: ReadonlyArray<Member>
  /** Where the load generator connects with this member: "127.0.0.1:7201". */
  readonly addressOf: (member: Member) => string
  /** The current leader; waits until there is one. */
  readonly leader: Effect.Effect<Member, BenchFailed>
  /** When the current leader was elected, by the wall clock; of servers that do not say it there is none. */
  readonly electedMillis?: Effect.Effect<number, BenchFailed>
}

/** Starts all members side by side and waits until they listen, and then for a leader. */
export const startAll = (cluster: Cluster): Effect.Effect<void, BenchFailed> =>
  Effect.andThen(
    Effect.forEach(cluster.members, ({ start }) => start, { concurrency: "unbounded", discard: true }),
    cluster.leader
  )

const pollMillis = 20
const electionMillis = 30_000

/** Asks `isLeader` of every running member until one says yes. */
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
    duration: electionMillis,
    orElse: () => Effect.fail(new BenchFailed({ message: `No leader within ${electionMillis} ms` }))
  })
}

/** Reserves `count` consecutive ports until the Scope closes. */
export const reservePorts = (count: number) => {
  const portsFrom = (base: number) => Array.from({ length: count }, (_, at) => base + at)
  return Effect.mapBoth(Ports.reserve(portsFrom), {
    onSuccess: portsFrom,
    onFailure: () => new BenchFailed({ message: `Found no ${count} consecutive free ports` })
  })
}
