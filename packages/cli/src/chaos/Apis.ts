/** The three calls of the clients, through the native protocol or through etcd's API. */
import * as EtcdClient from "@effect-raft/etcd/EtcdClient"
import type { Entry } from "@effect-raft/kv/Kv"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Host from "effect/net/Host"
import { type CommandFailed, fail } from "../ExitCode.ts"
import * as Store from "../client/Store.ts"
import type { NodePlan } from "../cluster/ClusterPlan.ts"

export const names = ["native", "etcd"] as const
export type Name = (typeof names)[number]

export interface Failure {
  readonly outcome: "none" | "unknown"
}

export interface Api {
  readonly get: (key: string) => Effect.Effect<Option.Option<Pick<Entry, "revision" | "value">>, Failure>
  readonly put: (key: string, value: Uint8Array) => Effect.Effect<unknown, Failure>
  readonly compareAndSet: (
    key: string,
    options: { readonly expected: number | null; readonly value: Uint8Array }
  ) => Effect.Effect<{ readonly swapped: boolean }, Failure>
}

/**
 * How long a call may take. While a node is paused, its clients begin new calls, which it must not answer
 * from its old state.
 */
const timeoutMillis = 1_000

/** Runs `f` with a new client of one node. */
export const use = <A>(
  name: Name,
  node: NodePlan,
  f: (api: Api) => Effect.Effect<A>
): Effect.Effect<A, CommandFailed> =>
  name === "native"
    ? Store.use({ endpoints: [node.url], timeoutMillis }, f)
    : EtcdClient.make({ endpoint: Host.formatHostPort(node.etcd), timeout: timeoutMillis }).pipe(
        Effect.mapError(({ message }) => fail(message)),
        Effect.flatMap((etcd) => f(ofEtcd(etcd))),
        Effect.scoped
      )

/** The errors by which a node says that nothing has happened, and that of a call that was not sent. */
const withoutEffect = new Set<EtcdClient.EtcdError["kind"]>([
  "NoLeader",
  "LeaderChanged",
  "Stopped",
  "TooManyRequests",
  "NotConnected"
])

const withOutcome = Effect.mapError(({ kind }: EtcdClient.EtcdError): Failure => ({
  outcome: withoutEffect.has(kind) ? "none" : "unknown"
}))

const ofEtcd = (etcd: EtcdClient.EtcdClient): Api => ({
  get: (key) =>
    etcd.call("Range", { key: Buffer.from(key) }).pipe(
      Effect.map(({ kvs: [kv] }) =>
        Option.fromUndefinedOr(kv && { revision: kv.mod_revision, value: kv.value })
      ),
      withOutcome
    ),
  put: (key, value) => withOutcome(etcd.call("Put", { key: Buffer.from(key), value })),
  compareAndSet: (name, { expected, value }) => {
    const key = Buffer.from(name)
    const compare = [
      { key, target: 2, target_union: { _tag: "mod_revision", value: expected ?? 0 } } as const
    ]
    return etcd
      .call("Txn", { compare, success: [{ request: { _tag: "request_put", value: { key, value } } }] })
      .pipe(
        Effect.map(({ succeeded }) => ({ swapped: succeeded })),
        withOutcome
      )
  }
})
