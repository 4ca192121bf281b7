/**
 * etcd servers on the loopback interface, from the `etcd` on the PATH, with their defaults but for what a
 * scenario asks for.
 */
import * as EtcdCalls from "@effect-raft/cost/EtcdCalls"
import { methods } from "@effect-raft/etcd/internal/protocol/Methods"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as NodePath from "node:path"
import * as Cluster from "./Cluster.ts"
import * as Member from "./Member.ts"

export interface Timing {
  readonly heartbeatMillis: number
  readonly electionMillis: number
}

/** The cluster, not started yet. */
export const make = Effect.fnUntraced(function* (options: {
  readonly directory: string
  readonly size: number
  readonly timing?: Timing
  readonly quotaBytes?: number
}) {
  const fs = yield* FileSystem.FileSystem
  yield* Effect.orDie(fs.makeDirectory(options.directory, { recursive: true }))
  const ports = yield* Cluster.reservePorts(2 * options.size)
  const places = Array.from({ length: options.size }, (_, at) => ({
    id: `e${at + 1}`,
    client: `127.0.0.1:${ports[2 * at]}`,
    peer: `127.0.0.1:${ports[2 * at + 1]}`
  }))
  const initialCluster = places.map(({ id, peer }) => `${id}=http://${peer}`).join(",")
  const timing =
    options.timing === undefined
      ? []
      : [
          `--heartbeat-interval=${options.timing.heartbeatMillis}`,
          `--election-timeout=${options.timing.electionMillis}`
        ]
  const members = yield* Effect.forEach(places, ({ client, id, peer }) =>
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
        ...timing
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

const isLeader = (member: Member.Member): Effect.Effect<boolean> =>
  EtcdCalls.connect({ endpoints: [member.clientAddress], timeoutMillis: 500 }).pipe(
    Effect.flatMap((call) => call("Status", {})),
    Effect.map(methods.Status.response().decode),
    Effect.map(({ header, leader }) => leader !== 0n && leader === header?.member_id),
    Effect.catch(() => Effect.succeed(false)),
    Effect.scoped
  )
