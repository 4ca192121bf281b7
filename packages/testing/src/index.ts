/**
 * Test replicated state machines and adapters: in-memory clusters, seeded faults, simulation, contract
 * suites.
 */
export * as Contract from "./Contract.ts"
export * as Faults from "./Faults.ts"
export * as Linearizability from "./Linearizability.ts"
export * as OnDiskStateMachineContract from "./OnDiskStateMachineContract.ts"
export * as RaftStorageContract from "./RaftStorageContract.ts"
export * as RaftTest from "./RaftTest.ts"
export * as RaftTransportContract from "./RaftTransportContract.ts"
