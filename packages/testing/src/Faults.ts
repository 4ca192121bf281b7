/**
 * Fault injection for tests: settings for network links that delay or lose messages, simulated disks that can
 * fail or lose their power, and the seeded random numbers that make such faults repeatable.
 *
 * @since 0.1.0
 */
export type { DiskEvent, Fate, FaultyDisk, Make as MakeDisk } from "./internal/disk/FaultyDisk.ts"
export { make as makeMemoryDisk } from "./internal/disk/MemoryDisk.ts"
export type { StateEvent } from "./internal/disk/DatabaseDirectory.ts"
export { make as makeWitness, type StorageWitness } from "./internal/disk/StorageWitness.ts"
export { type Rng, makeRng } from "./internal/Rng.ts"
export { type LinkSettings, longReordering, reliable, unreliable } from "./internal/network/Presets.ts"
