/** The errors of the etcd API. Clients compare code and text, so both are part of the protocol. */
import * as Data from "effect/Data"

/**
 * A gRPC status other than OK.
 *
 * @since 0.1.0
 * @category errors
 */
export class EtcdError extends Data.TaggedError("EtcdError")<{
  /** The gRPC status code, such as 14 for Unavailable. */
  readonly code: number
  readonly message: string
}> {
  /**
   * Identifies a few errors that the code alone does not distinguish. `NotConnected` means that the call was
   * not sent.
   */
  get kind(): (typeof kinds)[number][0] | undefined {
    return kinds.find(([, text]) => this.message.startsWith(text))?.[0]
  }
}

/**
 * etcd and grpc-js tell these apart only by the message of the status, which etcd's own client compares too.
 */
const kinds = [
  ["Compacted", "etcdserver: mvcc: required revision has been compacted"],
  ["EmptyUser", "etcdserver: user name is empty"],
  ["LeaderChanged", "etcdserver: leader changed"],
  ["NoLeader", "etcdserver: no leader"],
  ["NotConnected", "No connection established"],
  ["Stopped", "etcdserver: server stopped"],
  ["TooManyRequests", "etcdserver: too many requests"]
] as const

export const codes = {
  Canceled: 1,
  Unknown: 2,
  InvalidArgument: 3,
  DeadlineExceeded: 4,
  NotFound: 5,
  PermissionDenied: 7,
  ResourceExhausted: 8,
  FailedPrecondition: 9,
  OutOfRange: 11,
  Unimplemented: 12,
  Internal: 13,
  Unavailable: 14,
  Unauthenticated: 16
} as const

const names = new Map<number, string>(Object.entries(codes).map(([name, code]) => [code, name]))

export const nameOf = (code: number): string => names.get(code) ?? "Unknown"

export const make = (code: keyof typeof codes, message: string): EtcdError =>
  new EtcdError({ code: codes[code], message })

/** An error that etcd has too. */
export const known = (code: keyof typeof codes, text: string): EtcdError => make(code, `etcdserver: ${text}`)

/** An error that only this server has. */
export const own = (code: keyof typeof codes, text: string): EtcdError => make(code, `effect-raft: ${text}`)

export const emptyKey = known("InvalidArgument", "key is not provided")
export const keyNotFound = known("InvalidArgument", "key not found")
export const valueProvided = known("InvalidArgument", "value is provided")
export const leaseProvided = known("InvalidArgument", "lease is provided")
export const tooManyOperations = known("InvalidArgument", "too many operations in txn request")
export const duplicateKey = known("InvalidArgument", "duplicate key given in txn request")
export const invalidSort = known("InvalidArgument", "invalid sort option")
export const requestTooLarge = known("InvalidArgument", "request is too large")
export const compacted = known("OutOfRange", "mvcc: required revision has been compacted")
export const futureRevision = known("OutOfRange", "mvcc: required revision is a future revision")
export const noSpace = known("ResourceExhausted", "mvcc: database space exceeded")
export const tooManyRequests = known("ResourceExhausted", "too many requests")
export const leaseNotFound = known("NotFound", "requested lease not found")
export const leaseExists = known("FailedPrecondition", "lease already exists")
export const leaseTtlTooLarge = known("OutOfRange", "too large lease TTL")
export const noLeader = known("Unavailable", "no leader")
export const notLeader = known("FailedPrecondition", "not leader")
export const timedOut = known("Unavailable", "request timed out")
export const stopped = known("Unavailable", "server stopped")
export const unhealthy = known("Unavailable", "unhealthy cluster")
export const badTransferee = known("FailedPrecondition", "bad leader transferee")
export const memberExists = known("FailedPrecondition", "member ID already exist")
export const peerUrlExists = known("FailedPrecondition", "Peer URLs already exists")
export const memberNotFound = known("NotFound", "member not found")
export const notLearner = known("FailedPrecondition", "can only promote a learner member")
export const learnerNotReady = known(
  "FailedPrecondition",
  "can only promote a learner member which is in sync with leader"
)
export const permissionDenied = known("PermissionDenied", "permission denied")
export const emptyUser = known("InvalidArgument", "user name is empty")
