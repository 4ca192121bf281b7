/**
 * Internals of the key-value store that other packages of effect-raft need. `@effect-raft/etcd` uses them to
 * serve etcd's API and to import the data of an etcd cluster. The CLI uses `toTxnResult` to simulate
 * transactions.
 *
 * **Not for applications or adapters.** Anything here may change in any release, even a patch release.
 *
 * @since 0.1.0
 */
export { passwordsBound } from "./internal/Errors.ts"
export * as KvImport from "./internal/KvImport.ts"
export * as LeaseRenewals from "./internal/LeaseRenewals.ts"
export * as LocalRange from "./internal/LocalRange.ts"
export { keyOf as lockKeyOf } from "./internal/LockQueue.ts"
export { toTxnResult } from "./internal/TxnResults.ts"
export * as LocalWatch from "./internal/watch/LocalWatch.ts"
