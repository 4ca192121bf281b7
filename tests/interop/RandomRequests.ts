/**
 * Random requests over a few keys, so that they meet each other. Revisions and leases are those of real etcd.
 */
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import type { RequestInit } from "@effect-raft/etcd/EtcdClient"

export type Name =
  | "Put"
  | "Range"
  | "DeleteRange"
  | "Txn"
  | "Compact"
  | "LeaseGrant"
  | "LeaseTimeToLive"
  | "LeaseRevoke"
export type Request = { [N in Name]: readonly [name: N, request: RequestInit<N>] }[Name]

type Operation = NonNullable<RequestInit<"Txn">["success"]>[number]
type Comparison = NonNullable<RequestInit<"Txn">["compare"]>[number]

const keys = [
  ...["a", "a/", "a/1", "a/2", "ab", "b", "b\0", ".", "é", "😀"].map((text) => Buffer.from(text)),
  Buffer.of(97, 128),
  Buffer.of(255)
]
const zero = Buffer.of(0)

export class RandomRequests {
  /** The revisions and leases of this round. */
  revisions: Array<number> = []
  leases: Array<bigint> = []
  readonly rng: Rng

  constructor(seed: number) {
    this.rng = makeRng(seed)
  }

  next(): Request {
    const often: ReadonlyArray<() => Request> = [
      () => ["Put", this.put()],
      () => ["Range", this.range(true)],
      () => ["Txn", this.txn(0)]
    ]
    const rarely: ReadonlyArray<() => Request> = [
      () => ["DeleteRange", { ...this.span(), prev_kv: this.rng.happens(0.5) }],
      () => [
        "LeaseGrant",
        {
          TTL: 600,
          ID: this.rng.happens(0.1)
            ? this.lease()
            : BigInt.asIntN(64, BigInt(this.rng.below(2 ** 24) + 1) * 0x9e3779b97f4a7c15n)
        }
      ],
      () => ["LeaseTimeToLive", { ID: this.lease(), keys: true }],
      () =>
        this.rng.happens(0.7)
          ? ["LeaseRevoke", { ID: this.lease() }]
          : ["Compact", { revision: this.revision() }]
    ]
    return this.rng.oneOf(this.rng.happens(0.82) ? often : rarely)()
  }

  watch() {
    return {
      ...this.span(),
      prev_kv: this.rng.happens(0.5),
      filters: this.rng.happens(0.2) ? [this.rng.below(2)] : []
    }
  }

  private some<A>(most: number, make: () => A): ReadonlyArray<A> {
    return Array.from({ length: this.rng.below(most + 1) }, make)
  }

  private key(): Uint8Array {
    return this.rng.happens(0.003) ? Buffer.of() : this.rng.oneOf(keys)
  }

  private value(): Uint8Array {
    return Buffer.from(this.rng.oneOf(["", "x", "y", "zz"]))
  }

  private revision(): number {
    return this.rng.happens(0.05) ? this.revisions.at(-1)! + 5 : this.rng.oneOf(this.revisions)
  }

  private lease(): bigint {
    return this.leases.length === 0 || this.rng.happens(0.05) ? 404n : this.rng.oneOf(this.leases)
  }

  private span(): { readonly key: Uint8Array; readonly range_end?: Uint8Array } {
    const key = this.key()
    const afterPrefix = key.map((byte, at) => (at === key.length - 1 ? byte + 1 : byte))
    const range_end = this.rng.oneOf([this.rng.oneOf(keys), zero, afterPrefix])
    return this.rng.oneOf([{ key }, { key }, { key, range_end }, { key: zero, range_end: zero }])
  }

  private range(hasPast: boolean): RequestInit<"Range"> {
    const filter = this.rng.oneOf(["min_mod", "max_mod", "min_create", "max_create"])
    return {
      ...this.span(),
      limit: this.rng.happens(0.4) ? this.rng.below(4) : 0,
      revision: hasPast && this.rng.happens(0.25) ? this.revision() : 0,
      // With a target and no order, etcd applies the limit before it sorts.
      ...(this.rng.happens(0.4) && { sort_order: 1 + this.rng.below(2), sort_target: this.rng.below(5) }),
      keys_only: this.rng.happens(0.2),
      count_only: this.rng.happens(0.1),
      ...(this.rng.happens(0.2) && { [`${filter}_revision`]: this.revision() })
    }
  }

  private put(): RequestInit<"Put"> {
    const ignore_value = this.rng.happens(0.06)
    return {
      key: this.key(),
      ignore_value,
      value: ignore_value && this.rng.happens(0.9) ? Buffer.of() : this.value(),
      lease: this.rng.happens(this.leases.length > 0 ? 0.25 : 0.02) ? this.lease() : 0n,
      ignore_lease: this.rng.happens(0.04),
      prev_kv: this.rng.happens(0.4)
    }
  }

  private comparison(): Comparison {
    const target = this.rng.below(5)
    const target_union = (
      [
        { _tag: "version", value: this.rng.below(4) - 1 },
        { _tag: "create_revision", value: this.rng.oneOf([0, this.revision()]) },
        { _tag: "mod_revision", value: this.rng.oneOf([0, this.revision()]) },
        { _tag: "value", value: this.value() },
        { _tag: "lease", value: this.rng.oneOf([0n, this.lease()]) }
      ] as const
    )[target]
    return { ...this.span(), target, result: this.rng.below(4), target_union }
  }

  private operation(depth: number): Operation {
    switch (this.rng.below(5)) {
      case 0:
        return { request: { _tag: "request_range", value: this.range(this.rng.happens(0.2)) } }
      case 1: {
        const span = this.span()
        // etcd does not see a put within a deletion that has no end. That difference would end most rounds
        // early.
        if (span.range_end?.[0] === 0) return this.operation(depth)
        return {
          request: { _tag: "request_delete_range", value: { ...span, prev_kv: this.rng.happens(0.5) } }
        }
      }
      case 2:
        return depth < 2
          ? { request: { _tag: "request_txn", value: this.txn(depth + 1) } }
          : this.operation(depth)
      default:
        return { request: { _tag: "request_put", value: this.put() } }
    }
  }

  private txn(depth: number): RequestInit<"Txn"> {
    return {
      compare: this.some(2, () => this.comparison()),
      success: this.some(3, () => this.operation(depth)),
      failure: this.some(2, () => this.operation(depth))
    }
  }
}
