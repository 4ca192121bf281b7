/**
 * The Raft log in files. `SimulatedFiles` is imported by its path, because it needs `@effect-raft/testing`.
 */
export * as FileAdmin from "./FileAdmin.ts"
export * as FileStorage from "./FileStorage.ts"
