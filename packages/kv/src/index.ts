/**
 * A key-value store on a replicated state machine. Start with `Kv`, the service that applications use.
 *
 * `KvHttp` is not exported here, because it needs `@effect-raft/node`. Import it from
 * `@effect-raft/kv/KvHttp`.
 */
export * as Auth from "./Auth.ts"
export * as Election from "./Election.ts"
export * as Key from "./Key.ts"
export * as KeyValueStore from "./KeyValueStore.ts"
export * as Kv from "./Kv.ts"
export * as KvError from "./KvError.ts"
export * as KvMachine from "./KvMachine.ts"
export * as KvSchema from "./KvSchema.ts"
export * as Lease from "./Lease.ts"
export * as Lock from "./Lock.ts"
export * as Txn from "./Txn.ts"
