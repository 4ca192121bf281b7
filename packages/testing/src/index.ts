/**
 * Tools for tests: clusters in memory, faults derived from a seed, the safety properties of the Raft paper checked at
 * each step, and a contract suite for each port.
 */
export * as FaultyDisk from "./internal/disk/FaultyDisk.ts"
export * as History from "./internal/linearizability/History.ts"
export * as Invariants from "./internal/invariants/Invariants.ts"
export * as KvModel from "./internal/linearizability/KvModel.ts"
export * as Linearizability from "./internal/linearizability/Linearizability.ts"
export * as LinkFaults from "./internal/network/LinkFaults.ts"
export * as LocalSessions from "./internal/cluster/LocalSessions.ts"
export * as MemoryDisk from "./internal/disk/MemoryDisk.ts"
export * as MemoryNetwork from "./internal/network/MemoryNetwork.ts"
export * as RaftClientTransportContract from "./RaftClientTransportContract.ts"
export * as RaftStorageContract from "./RaftStorageContract.ts"
export * as RaftTest from "./RaftTest.ts"
export * as RaftTransportContract from "./RaftTransportContract.ts"
export * as RegisterModel from "./internal/linearizability/RegisterModel.ts"
export * as Simulate from "./internal/simulation/Simulate.ts"
export * as Simulation from "./internal/simulation/Simulation.ts"
export * as VirtualRuntime from "./internal/simulation/VirtualRuntime.ts"
export * as StateMachineContract from "./StateMachineContract.ts"
export * as StorageWitness from "./internal/disk/StorageWitness.ts"
