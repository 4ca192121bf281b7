/** The limits of an evaluated command. Only the leader checks them, so they need not be deterministic. */
import type { MachineConfig } from "../model/MachineConfig.ts"
import { readCpuMillis } from "../model/Starvation.ts"
import { sliceMillis } from "../../util/TimeSlice.ts"

const mebibyte = 1024 * 1024

/**
 * The limit on a command's writes, and also on its reply together with what it schedules. A handler can store
 * the largest payload, and the entry stays below the 64 MiB that every transport can send.
 */
export const maxPartBytes = ({ maxCommandBytes }: MachineConfig): number =>
  Math.min(31 * mebibyte, Math.max(4 * mebibyte, 2 * maxCommandBytes))

/**
 * The leader sends no heartbeat while a handler runs. Nobody can depose the only voter, so there only the
 * callers' timeout counts.
 */
export const maxMillis = (config: MachineConfig, isOnlyVoter: boolean): number =>
  isOnlyVoter ? config.requestTimeoutMillis : config.electionTimeoutMillis / 2

/**
 * For how long a batch takes more commands. Only one batch is in flight, so the longer a commit takes, the
 * more work each must carry. But a batch blocks the event loop, so heartbeats and queries wait for it.
 */
export const batchMillis = (config: MachineConfig, commitMillis: number): number =>
  Math.max(sliceMillis, Math.min(commitMillis / 3, config.heartbeatIntervalMillis / 4, 25))

/**
 * A command fails only if it has computed for this share of its time limit. Otherwise its process was paused
 * or starved.
 */
const minCpuShare = 0.5

/** The time limit of each command in one batch. */
export interface TimeLimit {
  readonly millis: number
  /** Whether the batch has used enough CPU time to blame a command for its duration. */
  readonly hasComputed: () => boolean
  readonly isOverdue: (beganMillis: number) => boolean
}

export const startTimeLimit = (millis: number, nowMillis: () => number): TimeLimit => {
  const cpuMillis = () => readCpuMillis() ?? nowMillis()
  // Read once for the batch, because it takes a system call. Earlier commands add at most `batchMillis`.
  const beganCpuMillis = cpuMillis()
  const hasComputed = () => cpuMillis() - beganCpuMillis > minCpuShare * millis
  return {
    millis,
    hasComputed,
    isOverdue: (beganMillis) => nowMillis() - beganMillis > millis && hasComputed()
  }
}
