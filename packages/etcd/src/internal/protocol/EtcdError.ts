/**
 * The errors of the etcd API. Each is a gRPC status, which consists of a code and a message. The server's
 * handlers fail with them, and so do the calls of `EtcdClient`.
 *
 * etcd's clients recognize an error by comparing both its code and its message. So the messages that etcd has
 * too are part of the protocol, and must stay exactly as they are, including their grammar.
 */
import * as Data from "effect/Data"

/**
 * The failure of a call to the etcd API: a gRPC status other than OK.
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
   * Identifies a few errors that the code alone does not distinguish, and is `undefined` for all others.
   * `NotConnected` means that the call was not sent.
   */
  get kind(): (typeof kinds)[number][0] | undefined {
    return kinds.find(([, prefix]) => this.message.startsWith(prefix))?.[0]
  }
}

/**
 * Each kind, with the beginning of its message. We have to compare texts, as etcd's own client does, because
 * a status has nothing else that tells these errors apart. The text of `NotConnected` comes from grpc-js, and
 * the others from the server.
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

/** The status codes of gRPC that this package uses. */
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

const namesByCode = new Map<number, string>(Object.entries(codes).map(([name, code]) => [code, name]))

/** The name of a status code, such as "Unavailable" for 14. */
export const nameOf = (code: number): string => namesByCode.get(code) ?? "Unknown"

/**
 * Creates an error whose message has no prefix, such as one that etcd's gRPC library or gateway would send.
 */
export const make = (code: keyof typeof codes, message: string): EtcdError =>
  new EtcdError({ code: codes[code], message })

/**
 * Creates an error that etcd has too, and that its clients know. `text` must be etcd's, without the prefix.
 */
export const known = (code: keyof typeof codes, text: string): EtcdError => make(code, `etcdserver: ${text}`)

/** Creates an error that only this server has. Its prefix shows users that it does not come from etcd. */
export const own = (code: keyof typeof codes, text: string): EtcdError => make(code, `effect-raft: ${text}`)

// Invalid requests.
export const emptyKey = known("InvalidArgument", "key is not provided")
export const keyNotFound = known("InvalidArgument", "key not found")
export const valueProvided = known("InvalidArgument", "value is provided")
export const leaseProvided = known("InvalidArgument", "lease is provided")
export const tooManyOperations = known("InvalidArgument", "too many operations in txn request")
export const duplicateKey = known("InvalidArgument", "duplicate key given in txn request")
export const invalidSort = known("InvalidArgument", "invalid sort option")
export const requestTooLarge = known("InvalidArgument", "request is too large")

// Revisions that cannot be read.
export const compacted = known("OutOfRange", "mvcc: required revision has been compacted")
export const futureRevision = known("OutOfRange", "mvcc: required revision is a future revision")

// The key-value store is full, or the node is overloaded.
export const noSpace = known("ResourceExhausted", "mvcc: database space exceeded")
export const tooManyRequests = known("ResourceExhausted", "too many requests")

// Leases.
export const leaseNotFound = known("NotFound", "requested lease not found")
export const leaseExists = known("FailedPrecondition", "lease already exists")
export const leaseTtlTooLarge = known("OutOfRange", "too large lease TTL")

// This node or its cluster cannot serve the call now.
export const noLeader = known("Unavailable", "no leader")
export const notLeader = known("FailedPrecondition", "not leader")
export const timedOut = known("Unavailable", "request timed out")
export const stopped = known("Unavailable", "server stopped")
export const unhealthy = known("Unavailable", "unhealthy cluster")

// Leadership transfers and membership changes.
export const badTransferee = known("FailedPrecondition", "bad leader transferee")
export const memberExists = known("FailedPrecondition", "member ID already exist")
export const peerUrlExists = known("FailedPrecondition", "Peer URLs already exists")
export const memberNotFound = known("NotFound", "member not found")
export const notLearner = known("FailedPrecondition", "can only promote a learner member")
export const learnerNotReady = known(
  "FailedPrecondition",
  "can only promote a learner member which is in sync with leader"
)

// Authentication and permissions.
export const permissionDenied = known("PermissionDenied", "permission denied")
export const emptyUser = known("InvalidArgument", "user name is empty")
