/** The node's status, alarms, leadership transfer, and gRPC's health check. */
import { describeHealth, Membership } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as EtcdError from "../protocol/EtcdError.ts"
import type { Call, Handlers } from "../server/Handlers.ts"
import type { Access } from "./Access.ts"
import { type Backend, idOf, ofRaft } from "./Backend.ts"

/**
 * The release of etcd whose behaviour is tested. Kubernetes asks for the progress of watches only from 3.5.13
 * on.
 */
export const version = "3.5.30"

const [activate, noSpace] = [1, 1]
const [serving, notServing] = [1, 2]

const noSnapshots = EtcdError.own(
  "Unimplemented",
  "the data is not in etcd's format. Use `effect-raft backup` for a copy; nodes compare their states automatically"
)

export const make = (
  backend: Backend,
  access: Access
): Handlers<
  "Status" | "Alarm" | "MoveLeader" | "Defragment" | "Hash" | "HashKV" | "Snapshot" | "Check" | "Watch/health"
> => {
  const { isFull, localHeader, memberId, node, usage } = backend
  const health = Effect.sync(() => ({ status: backend.cutOff.isOpen() ? notServing : serving }))
  const refuseCopy = (_: unknown, call: Call) => Effect.andThen(access.requireRoot(call), noSnapshots)

  return {
    Status: Effect.fnUntraced(function* (_, call) {
      yield* access.requireUser(call)
      const { appliedIndex, commitIndex, health, leader, membership, term } = yield* node.status
      const { bytes } = yield* usage
      const problem =
        leader === null
          ? EtcdError.noLeader.message
          : health.state === "Healthy"
            ? []
            : describeHealth(health)
      return {
        header: yield* localHeader,
        version,
        dbSize: bytes,
        dbSizeInUse: bytes,
        leader: leader === null ? 0n : idOf(leader),
        raftIndex: commitIndex,
        raftTerm: term,
        raftAppliedIndex: appliedIndex,
        errors: [problem, (yield* isFull) ? `memberID:${memberId} alarm:NOSPACE ` : []].flat(),
        isLearner: !Membership.isVoter(membership, node.nodeId)
      }
    }),
    // The alarm follows from the size, so it ends by itself, and disarming it changes nothing.
    Alarm: Effect.fnUntraced(function* ({ action }, call) {
      yield* action === 0 ? access.requireUser(call) : access.requireRoot(call)
      if (action === activate)
        return yield* EtcdError.own("Unimplemented", "alarms cannot be raised manually")
      const alarms = action === 0 && (yield* isFull) ? [{ memberID: memberId, alarm: noSpace }] : []
      return { header: yield* localHeader, alarms }
    }),
    MoveLeader: Effect.fnUntraced(function* ({ targetID }, call) {
      yield* access.requireRoot(call)
      const { leader, membership } = yield* node.status
      if (leader !== node.nodeId) return yield* EtcdError.notLeader
      const to = Membership.allMembers(membership).find(({ id }) => idOf(id) === targetID)?.id
      if (to === undefined || !Membership.isVoter(membership, to)) return yield* EtcdError.badTransferee
      yield* Effect.mapError(node.transferLeadership({ to }), ofRaft)
      return { header: backend.clusterHeader() }
    }),
    // The store reuses its memory, and its files are replaced by each snapshot.
    Defragment: (_, call) =>
      Effect.andThen(
        access.requireRoot(call),
        Effect.map(localHeader, (header) => ({ header }))
      ),
    Hash: refuseCopy,
    HashKV: refuseCopy,
    Snapshot: (request, call) => Stream.fromEffect(refuseCopy(request, call)),
    Check: () => health,
    "Watch/health": () => Stream.changes(Stream.fromEffectSchedule(health, Schedule.spaced("1 second")))
  }
}
