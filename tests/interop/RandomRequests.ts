/**
 * Generates the random requests to etcd's API that `differential.clients.test.ts` sends to real etcd and to
 * our key-value store. They use only a few keys, so that a request often meets what earlier ones have
 * written. Some requests are invalid on purpose, so that the errors are compared too.
 *
 * The revisions in a request are those of real etcd. The test translates them before it sends the request to
 * our store.
 */
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import type { RequestInit } from "@effect-raft/etcd/EtcdClient"

/** The methods of the API for which requests are generated. */
export type Name =
  | "Put"
  | "Range"
  | "DeleteRange"
  | "Txn"
  | "Compact"
  | "LeaseGrant"
  | "LeaseTimeToLive"
  | "LeaseRevoke"

/** The name of a method, and a request for that method. */
export type Request = { [N in Name]: readonly [name: N, request: RequestInit<N>] }[Name]

type Operation = NonNullable<RequestInit<"Txn">["success"]>[number]
type Comparison = NonNullable<RequestInit<"Txn">["compare"]>[number]

/** Some of these keys are prefixes of others, some are not ASCII, and the last two are not valid UTF-8. */
const keys = [
  ...["a", "a/", "a/1", "a/2", "ab", "b", "b\0", ".", "é", "😀"].map((text) => Buffer.from(text)),
  Buffer.of(97, 128),
  Buffer.of(255)
]

/** As the end of a range, a zero byte means that the range has no end. As its start, it is the lowest key. */
const zeroByte = Buffer.of(0)

/** So long that no lease expires while it is in use. */
const leaseTtlSeconds = 600
/** The id of a lease that usually does not exist. */
const unknownLease = 404n
/**
 * Multiplying by this large odd number spreads small numbers over all 64-bit ids, including negative ones.
 */
const leaseIdFactor = 0x9e3779b97f4a7c15n

/** How deep transactions are nested at most. The outermost one has depth 0. */
const maxDepth = 2

export class RandomRequests {
  /** The revisions that requests may refer to, oldest first. The test keeps this list up to date. */
  revisions: Array<number> = []
  /** The leases that requests may refer to, including revoked ones. The test keeps this list up to date. */
  leases: Array<bigint> = []
  readonly rng: Rng

  constructor(seed: number) {
    this.rng = makeRng(seed)
  }

  /** Draws the next request. */
  next(): Request {
    const frequent: ReadonlyArray<() => Request> = [
      () => ["Put", this.put()],
      () => ["Range", this.range({ mayNameRevision: true })],
      () => ["Txn", this.txn(0)]
    ]
    const rare: ReadonlyArray<() => Request> = [
      () => ["DeleteRange", { ...this.keyRange(), prev_kv: this.rng.happens(0.5) }],
      () => ["LeaseGrant", { TTL: leaseTtlSeconds, ID: this.leaseToGrant() }],
      () => ["LeaseTimeToLive", { ID: this.lease(), keys: true }],
      () =>
        this.rng.happens(0.7)
          ? ["LeaseRevoke", { ID: this.lease() }]
          : ["Compact", { revision: this.revision() }]
    ]
    const makeRequest = this.rng.oneOf(this.rng.happens(0.82) ? frequent : rare)
    return makeRequest()
  }

  /** Draws the options of a watch, without a start revision. */
  watch() {
    return {
      ...this.keyRange(),
      prev_kv: this.rng.happens(0.5),
      // The filter 0 drops puts, and 1 drops deletions.
      filters: this.rng.happens(0.2) ? [this.rng.below(2)] : []
    }
  }

  /** A list of at most `maxLength` items, which may be empty. */
  private listOf<A>(maxLength: number, makeItem: () => A): ReadonlyArray<A> {
    return Array.from({ length: this.rng.below(maxLength + 1) }, makeItem)
  }

  /** One of the keys, or very rarely the empty key, which is invalid. */
  private key(): Uint8Array {
    return this.rng.happens(0.003) ? Buffer.of() : this.rng.oneOf(keys)
  }

  private value(): Uint8Array {
    return Buffer.from(this.rng.oneOf(["", "x", "y", "zz"]))
  }

  /** One of the known revisions, or sometimes one in the future. */
  private revision(): number {
    const futureRevision = this.revisions.at(-1)! + 5
    return this.rng.happens(0.05) ? futureRevision : this.rng.oneOf(this.revisions)
  }

  /** One of the known leases, or sometimes an unknown one. */
  private lease(): bigint {
    return this.leases.length === 0 || this.rng.happens(0.05) ? unknownLease : this.rng.oneOf(this.leases)
  }

  /** The id for a new lease, or sometimes one that may already be taken. */
  private leaseToGrant(): bigint {
    if (this.rng.happens(0.1)) return this.lease()
    return BigInt.asIntN(64, BigInt(this.rng.below(2 ** 24) + 1) * leaseIdFactor)
  }

  /**
   * A single key in half of the cases, and otherwise a range that begins at a key, or the range of all keys.
   */
  private keyRange(): { readonly key: Uint8Array; readonly range_end?: Uint8Array } {
    const key = this.key()
    // With its last byte incremented, a key is the end of the range of all keys that have it as a prefix.
    const endOfPrefix = key.map((byte, index) => (index === key.length - 1 ? byte + 1 : byte))
    const range_end = this.rng.oneOf([this.rng.oneOf(keys), zeroByte, endOfPrefix])
    const allKeys = { key: zeroByte, range_end: zeroByte }
    return this.rng.oneOf([{ key }, { key }, { key, range_end }, allKeys])
  }

  /** A read. As in all of etcd's API, a limit of 0 means none, and the revision 0 means the latest one. */
  private range({ mayNameRevision }: { readonly mayNameRevision: boolean }): RequestInit<"Range"> {
    const filter = this.rng.oneOf(["min_mod", "max_mod", "min_create", "max_create"])
    return {
      ...this.keyRange(),
      limit: this.rng.happens(0.4) ? this.rng.below(4) : 0,
      revision: mayNameRevision && this.rng.happens(0.25) ? this.revision() : 0,
      // A sort target is never sent without an order: ascending (1) or descending (2). With a target and no
      // order, etcd applies the limit before it sorts, which is a known difference from our store.
      ...(this.rng.happens(0.4) && { sort_order: 1 + this.rng.below(2), sort_target: this.rng.below(5) }),
      keys_only: this.rng.happens(0.2),
      count_only: this.rng.happens(0.1),
      ...(this.rng.happens(0.2) && { [`${filter}_revision`]: this.revision() })
    }
  }

  private put(): RequestInit<"Put"> {
    const ignore_value = this.rng.happens(0.06)
    const leaseProbability = this.leases.length > 0 ? 0.25 : 0.02
    return {
      key: this.key(),
      ignore_value,
      // With `ignore_value`, a value that is not empty is an error, so it should be rare.
      value: ignore_value && this.rng.happens(0.9) ? Buffer.of() : this.value(),
      lease: this.rng.happens(leaseProbability) ? this.lease() : 0n,
      ignore_lease: this.rng.happens(0.04),
      prev_kv: this.rng.happens(0.4)
    }
  }

  /** A condition of a transaction. */
  private comparison(): Comparison {
    const target = this.rng.below(5)
    // The index of each operand is the number of its target in etcd's `CompareTarget`.
    const operands = [
      { _tag: "version", value: this.rng.below(4) - 1 },
      { _tag: "create_revision", value: this.rng.oneOf([0, this.revision()]) },
      { _tag: "mod_revision", value: this.rng.oneOf([0, this.revision()]) },
      { _tag: "value", value: this.value() },
      { _tag: "lease", value: this.rng.oneOf([0n, this.lease()]) }
    ] as const
    // `result` is the relation: equal, greater, less or not equal.
    return { ...this.keyRange(), target, result: this.rng.below(4), target_union: operands[target] }
  }

  /**
   * An operation in a branch of a transaction at this depth. If the one that is drawn is unsuitable, it draws
   * again.
   */
  private operation(depth: number): Operation {
    switch (this.rng.below(5)) {
      case 0: {
        const mayNameRevision = this.rng.happens(0.2)
        return { request: { _tag: "request_range", value: this.range({ mayNameRevision }) } }
      }
      case 1: {
        const keyRange = this.keyRange()
        // A transaction must not put a key that it also deletes. etcd overlooks that if the deleted range has
        // no end, but our store refuses the transaction. Their states would then differ, and the test would
        // often have to start over.
        const hasNoEnd = keyRange.range_end?.[0] === 0
        if (hasNoEnd) return this.operation(depth)
        return {
          request: { _tag: "request_delete_range", value: { ...keyRange, prev_kv: this.rng.happens(0.5) } }
        }
      }
      case 2:
        if (depth >= maxDepth) return this.operation(depth)
        return { request: { _tag: "request_txn", value: this.txn(depth + 1) } }
      default:
        return { request: { _tag: "request_put", value: this.put() } }
    }
  }

  private txn(depth: number): RequestInit<"Txn"> {
    return {
      compare: this.listOf(2, () => this.comparison()),
      success: this.listOf(3, () => this.operation(depth)),
      failure: this.listOf(2, () => this.operation(depth))
    }
  }
}
