/**
 * A cluster of real etcd servers on the loopback interface, with which the benchmarks compare effect-raft. It
 * runs the `etcd` on the PATH. The servers log only errors, and otherwise have etcd's default settings,
 * unless a scenario sets the timing or the quota.
 */
import * as EtcdCalls from "@effect-raft/cost/EtcdCalls"
import { methods } from "@effect-raft/etcd/internal/protocol/Methods"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as NodePath from "node:path"
import * as Cluster from "./Cluster.ts"
import * as Member from "./Member.ts"

/** Raft's heartbeat interval and election timeout. `RaftCluster.ts` takes the same settings. */
export interface Timing {
  readonly heartbeatMillis: number
  readonly electionMillis: number
}

/** One port for clients, and one for peers. */
const portsPerMember = 2

/**
 * Prepares a cluster, which `Cluster.startAll` then starts. Its processes are killed when the Scope closes.
 */
export const make = Effect.fnUntraced(function* (options: {
  /** Gets a data directory and a log file for each member. */
  readonly directory: string
  /** The number of members. */
  readonly size: number
  readonly timing?: Timing
  /** The size of its database at which etcd starts to refuse writes. */
  readonly quotaBytes?: number
}) {
  const fs = yield* FileSystem.FileSystem
  yield* Effect.orDie(fs.makeDirectory(options.directory, { recursive: true }))
  const ports = yield* Cluster.reservePorts(portsPerMember * options.size)
  const nodeSpecs = Array.from({ length: options.size }, (_, index) => ({
    id: `e${index + 1}`,
    client: `127.0.0.1:${ports[portsPerMember * index]}`,
    peer: `127.0.0.1:${ports[portsPerMember * index + 1]}`
  }))
  const initialCluster = nodeSpecs.map(({ id, peer }) => `${id}=http://${peer}`).join(",")
  const timingFlags =
    options.timing === undefined
      ? []
      : [
          `--heartbeat-interval=${options.timing.heartbeatMillis}`,
          `--election-timeout=${options.timing.electionMillis}`
        ]
  const members = yield* Effect.forEach(nodeSpecs, ({ client, id, peer }) =>
    Member.make({
      id,
      command: "etcd",
      args: [
        `--name=${id}`,
        `--data-dir=${NodePath.join(options.directory, id)}`,
        `--listen-client-urls=http://${client}`,
        `--advertise-client-urls=http://${client}`,
        `--listen-peer-urls=http://${peer}`,
        `--initial-advertise-peer-urls=http://${peer}`,
        `--initial-cluster=${initialCluster}`,
        "--log-level=error",
        ...(options.quotaBytes === undefined ? [] : [`--quota-backend-bytes=${options.quotaBytes}`]),
        ...timingFlags
      ],
      logFile: NodePath.join(options.directory, `${id}.log`),
      clientAddress: client,
      hasProbe: false
    })
  )
  return {
    subject: "etcd",
    protocol: "etcd",
    members,
    addressOf: ({ clientAddress }) => clientAddress,
    leader: Cluster.findLeader(members, isLeader)
  } satisfies Cluster.Cluster
})

/**
 * Asks a member whether it is the leader. Its status has its own id and the leader's, which is 0 if it knows
 * of no leader. A member that does not answer in time, such as a frozen one, counts as not the leader.
 */
const isLeader = (member: Member.Member): Effect.Effect<boolean> =>
  EtcdCalls.connect({ endpoints: [member.clientAddress], timeoutMillis: 500 }).pipe(
    Effect.flatMap((call) => call("Status", {})),
    Effect.map(methods.Status.response().decode),
    Effect.map(({ header, leader }) => leader !== 0n && leader === header?.member_id),
    Effect.catch(() => Effect.succeed(false)),
    Effect.scoped
  )
