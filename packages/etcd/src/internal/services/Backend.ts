/**
 * What the services need of their node: the header of a response, whether there is a leader, and the store's
 * errors in etcd's words.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { type AnyRaftError, type AnyReason, specificOf } from "@effect-raft/core/RaftError"
import { isServing } from "@effect-raft/core/unstable"
import type { KvError } from "@effect-raft/kv/KvError"
import { KvMachine, type KvState } from "@effect-raft/kv/KvMachine"
import { passwordsBound } from "@effect-raft/kv/unstable"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import { createHash } from "node:crypto"
import * as EtcdError from "../protocol/EtcdError.ts"
import type { ResponseHeader } from "../protocol/KvMessages.ts"

export type Backend = Effect.Success<typeof make>

/** etcd's ids are 64 bits. */
export const idOf = (name: string): bigint => createHash("sha256").update(name).digest().readBigUInt64BE()

/**
 * If watches were refused during each election, Kubernetes would list all objects again. etcd waits three
 * election timeouts.
 */
const minCutOffMillis = 3000
const checkMillis = 500

/** The store counts as full when the largest request may not fit. */
const largestBytes = 1536 * 1024

export const make = Effect.gen(function* () {
  const node = yield* RaftNode
  const machine = yield* KvMachine.Node
  const memberId = idOf(node.nodeId)
  let known = { clusterId: 0n, term: 0 }
  const note = ({ clusterId, term }: Effect.Success<typeof node.status>) => {
    known = { clusterId: known.clusterId || (clusterId === null ? 0n : idOf(clusterId)), term }
  }
  note(yield* node.status)
  // `node.failure` reports a failure.
  yield* Stream.runForEach(node.statusChanges, (status) => Effect.sync(() => note(status))).pipe(
    Effect.ignore,
    Effect.forkScoped
  )

  // Health changes with time alone, so it is polled. A node that is stuck counts as cut off, too.
  const cutOff = yield* Latch.make(false)
  const cutOffMillis = Math.max(minCutOffMillis, 3 * Duration.toMillis(node.config.electionTimeout))
  yield* Effect.gen(function* () {
    for (let badMillis = 0; ; yield* Effect.sleep(checkMillis)) {
      const status = yield* node.status
      note(status)
      badMillis = status.leader === null || !isServing(status.health) ? badMillis + checkMillis : 0
      yield* badMillis > cutOffMillis ? cutOff.open : cutOff.close
    }
  }).pipe(Effect.forkScoped)

  /** etcd's first revision is 1. No write has this index. */
  const header = (revision: number): ResponseHeader => ({
    cluster_id: known.clusterId,
    member_id: memberId,
    revision: Math.max(1, revision),
    raft_term: known.term
  })
  const read = <A>(f: (state: KvState) => A, consistency: "stale" | "linearizable") =>
    Effect.mapError(machine.read(f, { consistency }), ofRaft)
  const localHeader = read(({ revision }) => header(revision), "stale")
  const latestHeader = read(({ revision }) => header(revision), "linearizable")
  const usage = read((state) => state.usage(), "stale")

  return {
    node,
    memberId,
    header,
    read,
    cutOff,
    usage,
    /** Whether the alarm NOSPACE is raised. */
    isFull: Effect.map(
      usage,
      ({ bytes, quotaBytes }) => bytes > quotaBytes - Math.min(largestBytes, quotaBytes / 10)
    ),
    /**
     * For changes of the members and the leader. As in etcd it has no revision, so no read can fail after the
     * change.
     */
    clusterHeader: (): ResponseHeader => ({ ...header(0), revision: 0 }),
    /** With the revision that this node has applied. */
    localHeader,
    /**
     * For the response to a command. As in etcd, the node that answers has applied it, so that the client's
     * next serializable read or watch sees it. A failure here must not say that the command had no effect.
     */
    headerAfter: (revision?: number): Effect.Effect<ResponseHeader, EtcdError.EtcdError> =>
      Effect.mapError(
        revision === undefined
          ? latestHeader
          : Effect.flatMap(localHeader, (local) =>
              Effect.as(local.revision >= revision ? Effect.void : latestHeader, header(revision))
            ),
        () => EtcdError.timedOut
      )
  }
})

export const ofRaft = ({ isRetryable, message, outcome, reason }: AnyRaftError): EtcdError.EtcdError => {
  if (outcome === "unknown") return EtcdError.timedOut
  return isRetryable ? ofUnavailable(reason, message) : EtcdError.own("FailedPrecondition", message)
}

const ofUnavailable = (reason: AnyReason | KvError["reason"], message: string): EtcdError.EtcdError => {
  switch (specificOf(reason)._tag) {
    case "NoLeader":
      return EtcdError.noLeader
    case "NotLeader":
      return EtcdError.known("Unavailable", "leader changed")
    case "Overloaded":
      return EtcdError.tooManyRequests
    case "ShuttingDown":
      return EtcdError.stopped
    default:
      return EtcdError.own("Unavailable", message)
  }
}

const denials = {
  Unauthenticated: EtcdError.emptyUser,
  InvalidCredentials: EtcdError.known("Unauthenticated", "invalid auth token"),
  PermissionDenied: EtcdError.permissionDenied
}

export const ofKv = (error: KvError): EtcdError.EtcdError => {
  const { message } = error
  const reason = specificOf(error.reason)
  switch (reason._tag) {
    case "Overloaded":
      // With Unavailable, a client tries its login at another node.
      return reason.bound === passwordsBound
        ? EtcdError.own("Unavailable", message)
        : EtcdError.tooManyRequests
    case "OutcomeUnknown":
      return EtcdError.timedOut
    case "Compacted":
      return EtcdError.compacted
    case "FutureRevision":
      return EtcdError.futureRevision
    case "KeyNotFound":
      return EtcdError.keyNotFound
    case "DuplicateKey":
      return EtcdError.duplicateKey
    case "TooManyOperations":
      return EtcdError.tooManyOperations
    case "ValueTooLarge":
      return EtcdError.requestTooLarge
    case "QuotaExceeded":
      return EtcdError.noSpace
    case "LeaseNotFound":
    case "InvalidLeaseId":
      return EtcdError.leaseNotFound
    case "LeaseExists":
      return EtcdError.leaseExists
    case "InvalidTtl":
      return EtcdError.leaseTtlTooLarge
    case "AccessDenied":
      return denials[reason.kind]
    case "Forbidden":
      return EtcdError.permissionDenied
    // The store's messages for these two name its TypeScript API.
    case "InvalidRevision":
      return EtcdError.own(
        "InvalidArgument",
        `invalid revision ${reason.revision}: expected a positive integer`
      )
    case "RangeTooLarge":
      return EtcdError.own(
        "ResourceExhausted",
        `the request deletes, compares, sorts or filters too many keys (${reason.count} or more). Use smaller ranges; \`effect-raft delete --prefix\` deletes any number`
      )
    // Limits that etcd does not have.
    case "TooManyLeases":
    case "LeaseFull":
    case "ResultTooLarge":
      return EtcdError.own("ResourceExhausted", message)
    default:
      return error.isRetryable
        ? ofUnavailable(error.reason, message)
        : EtcdError.own("InvalidArgument", message)
  }
}
