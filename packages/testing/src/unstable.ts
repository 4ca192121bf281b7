/**
 * The internals that the `effect-raft` CLI needs. Its subcommand `sim` simulates seeds on threads of its own,
 * with a workload that takes leases. Its subcommand `chaos` reports operations as JSON.
 *
 * **Not for applications or adapters.** Anything here may change in any release, even a patch release.
 *
 * @since 0.1.0
 */
export { FromLine as KvOperationFromJson } from "./internal/linearizability/KvHistoryText.ts"
export { simulateSeed } from "./internal/simulation/Simulate.ts"
export { addToSummary, emptySummary } from "./internal/simulation/Sweep.ts"
export { withLeases } from "./internal/simulation/Workload.ts"
