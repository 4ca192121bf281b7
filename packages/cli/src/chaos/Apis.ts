/**
 * The two APIs through which the clients of `effect-raft chaos` can reach the key-value store: the native
 * protocol, and etcd's API. Both are offered as an {@link Api}, so that `Clients` works the same with
 * either.
 */
import * as EtcdClient from "@effect-raft/etcd/EtcdClient"
import type { Entry } from "@effect-raft/kv/Kv"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Host from "effect/net/Host"
import { type CommandFailed, fail } from "../ExitCode.ts"
import * as Store from "../client/Store.ts"
import type { NodePlan } from "../cluster/ClusterPlan.ts"

/** The values of `--api`. */
export const names = ["native", "etcd"] as const
export type Name = (typeof names)[number]

/** All that the check of linearizability needs to know about a failed call. */
export interface Failure {
  /** `"none"` if the call has certainly had no effect, and `"unknown"` if it may have one. */
  readonly outcome: "none" | "unknown"
}

/** What a read returns for a key that exists. */
export type ReadEntry = Pick<Entry, "revision" | "value">

/** The part of `Kv` that the clients use. The native client fits it as it is. */
export interface Api {
  readonly get: (key: string) => Effect.Effect<Option.Option<ReadEntry>, Failure>
  readonly put: (key: string, value: Uint8Array) => Effect.Effect<unknown, Failure>
  /**
   * Writes the value only if the key still has the revision `expected`. `null` expects that the key does not
   * exist.
   */
  readonly compareAndSet: (
    key: string,
    options: { readonly expected: number | null; readonly value: Uint8Array }
  ) => Effect.Effect<{ readonly swapped: boolean }, Failure>
}

/**
 * How long a call may take. This is shorter than most faults, so that the clients of a paused node give up
 * and begin new calls during the pause, when the other nodes may have accepted newer writes. That tests
 * whether the node, once it is resumed, wrongly answers these calls from its old state.
 */
const timeoutMillis = 1_000

/** Runs `f` with a new client whose only endpoint is `node`. Fails only if that client cannot be created. */
export const use = <A>(
  name: Name,
  node: NodePlan,
  f: (api: Api) => Effect.Effect<A>
): Effect.Effect<A, CommandFailed> => {
  if (name === "native") return Store.use({ endpoints: [node.url], timeoutMillis }, f)
  return EtcdClient.make({ endpoint: Host.formatHostPort(node.etcd), timeout: timeoutMillis }).pipe(
    Effect.mapError(({ message }) => fail(message)),
    Effect.flatMap((etcd) => f(fromEtcd(etcd))),
    Effect.scoped
  )
}

/**
 * The etcd errors after which a call has certainly had no effect. `NotConnected` means that it was not sent,
 * and with the others a node says that nothing has happened. After any other error, the outcome is unknown.
 */
const errorsWithoutEffect = new Set<EtcdClient.EtcdError["kind"]>([
  "NoLeader",
  "LeaderChanged",
  "Stopped",
  "TooManyRequests",
  "NotConnected"
])

const mapToFailure = Effect.mapError(({ kind }: EtcdClient.EtcdError): Failure => ({
  outcome: errorsWithoutEffect.has(kind) ? "none" : "unknown"
}))

/** `MOD` in etcd's enum `CompareTarget`, which compares the revision at which a key was last modified. */
const modRevisionTarget = 2

const fromEtcd = (etcd: EtcdClient.EtcdClient): Api => ({
  get: (key) =>
    etcd.call("Range", { key: Buffer.from(key) }).pipe(
      Effect.map(({ kvs: [entry] }) =>
        Option.fromUndefinedOr(entry && { revision: entry.mod_revision, value: entry.value })
      ),
      mapToFailure
    ),
  put: (key, value) => mapToFailure(etcd.call("Put", { key: Buffer.from(key), value })),
  compareAndSet: (keyText, { expected, value }) => {
    const key = Buffer.from(keyText)
    // A comparison tests for equality by default. In etcd, a key that does not exist has the revision 0.
    const isUnchanged = {
      key,
      target: modRevisionTarget,
      target_union: { _tag: "mod_revision", value: expected ?? 0 }
    } as const
    const put = { request: { _tag: "request_put", value: { key, value } } } as const
    return etcd.call("Txn", { compare: [isUnchanged], success: [put] }).pipe(
      Effect.map(({ succeeded }) => ({ swapped: succeeded })),
      mapToFailure
    )
  }
})
