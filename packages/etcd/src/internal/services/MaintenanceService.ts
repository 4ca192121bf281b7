/**
 * etcd's service Maintenance (the node's status, alarms and leadership transfer), and gRPC's standard health
 * check.
 *
 * Some of etcd's methods concern its database file, which the key-value store does not have. Of these,
 * `Defragment` succeeds without doing anything, and `Snapshot`, `Hash` and `HashKV` fail with Unimplemented.
 */
import { describeHealth, Membership } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as EtcdError from "../protocol/EtcdError.ts"
import type { Call, Handlers } from "../server/Handlers.ts"
import type { Access } from "./Access.ts"
import { type Backend, idOf } from "./Backend.ts"
import { fromRaftError } from "./ErrorMapping.ts"

/**
 * The version of etcd that this server claims to be, which is the one against which it is tested. Clients
 * choose features by it: Kubernetes asks for the progress of watches only from 3.5.13 on.
 */
export const version = "3.5.30"

// The numbers of the enumerations `AlarmAction`, `AlarmType` and `ServingStatus` in `ClusterMessages.ts`.
const alarmActions = { get: 0, activate: 1 }
const alarmTypes = { noSpace: 1 }
const servingStatuses = { serving: 1, notServing: 2 }

const notEtcdFormat = EtcdError.own(
  "Unimplemented",
  "the data is not in etcd's format. Use `effect-raft backup` instead of a snapshot. Hashes are not needed, because the nodes compare their states automatically"
)

export const make = (
  backend: Backend,
  access: Access
): Handlers<
  "Status" | "Alarm" | "MoveLeader" | "Defragment" | "Hash" | "HashKV" | "Snapshot" | "Check" | "Watch/health"
> => {
  const { isFull, localHeader, memberId, node, usage } = backend

  /**
   * The response to gRPC's health check. The node is reported as not serving while it is _cut off_, which
   * means that it has had no leader, or has been unable to serve, for a few seconds.
   */
  const grpcHealth = Effect.sync(() => ({
    status: backend.cutOff.isOpen() ? servingStatuses.notServing : servingStatuses.serving
  }))

  /** The handler of the methods that would copy or hash etcd's database file. */
  const refuseDatabaseAccess = (_: unknown, call: Call) =>
    Effect.andThen(access.requireRoot(call), notEtcdFormat)

  return {
    Status: Effect.fnUntraced(function* (_, call) {
      yield* access.requireUser(call)
      const { appliedIndex, commitIndex, health, leader, membership, term } = yield* node.status
      const { bytes } = yield* usage
      const header = yield* localHeader
      const errors: Array<string> = []
      if (leader === null) errors.push(EtcdError.noLeader.message)
      else if (health.state !== "Healthy") errors.push(describeHealth(health))
      // This is how etcd prints an alarm, including the space at the end.
      if (yield* isFull) errors.push(`memberID:${memberId} alarm:NOSPACE `)
      return {
        header,
        version,
        dbSize: bytes,
        dbSizeInUse: bytes,
        leader: leader === null ? 0n : idOf(leader),
        raftIndex: commitIndex,
        raftTerm: term,
        raftAppliedIndex: appliedIndex,
        errors,
        isLearner: !Membership.isVoter(membership, node.nodeId)
      }
    }),
    // The only alarm is NOSPACE. etcd stores it until an operator deactivates it, but here it is computed
    // from the store's size. So it ends by itself, and a request to deactivate it succeeds without any
    // effect.
    Alarm: Effect.fnUntraced(function* ({ action }, call) {
      const isGet = action === alarmActions.get
      yield* isGet ? access.requireUser(call) : access.requireRoot(call)
      if (action === alarmActions.activate)
        return yield* EtcdError.own("Unimplemented", "alarms cannot be raised manually")
      const reportsNoSpace = isGet && (yield* isFull)
      const alarms = reportsNoSpace ? [{ memberID: memberId, alarm: alarmTypes.noSpace }] : []
      return { header: yield* localHeader, alarms }
    }),
    // As in etcd, the client must send this call to the leader. It is not forwarded.
    MoveLeader: Effect.fnUntraced(function* ({ targetID }, call) {
      yield* access.requireRoot(call)
      const { leader, membership } = yield* node.status
      if (leader !== node.nodeId) return yield* EtcdError.notLeader
      const to = Membership.allMembers(membership).find(({ id }) => idOf(id) === targetID)?.id
      if (to === undefined || !Membership.isVoter(membership, to)) return yield* EtcdError.badTransferee
      yield* Effect.mapError(node.transferLeadership({ to }), fromRaftError)
      return { header: backend.clusterHeader() }
    }),
    // There is nothing to defragment: the store reuses its memory, and each snapshot replaces its files.
    Defragment: (_, call) =>
      Effect.andThen(
        access.requireRoot(call),
        Effect.map(localHeader, (header) => ({ header }))
      ),
    Hash: refuseDatabaseAccess,
    HashKV: refuseDatabaseAccess,
    Snapshot: (request, call) => Stream.fromEffect(refuseDatabaseAccess(request, call)),

    // gRPC's health check. Its stream sends the current status, and then each change that it finds by
    // polling.
    Check: () => grpcHealth,
    "Watch/health": () => Stream.changes(Stream.fromEffectSchedule(grpcHealth, Schedule.spaced("1 second")))
  }
}
