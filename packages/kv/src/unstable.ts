/**
 * The internals that `@effect-raft/etcd` needs to serve watches and locks, and to import the data of an etcd
 * cluster, and what the command needs to simulate transactions.
 *
 * **Not for applications or adapters.** Anything here may change in any release, even a patch release.
 *
 * @since 0.1.0
 */
export { passwordsBound } from "./internal/Errors.ts"
export * as KvImport from "./internal/KvImport.ts"
export { keyOf as lockKeyOf } from "./internal/LockQueue.ts"
export { toTxnResult } from "./internal/TxnResults.ts"
export * as LocalWatch from "./internal/watch/LocalWatch.ts"
