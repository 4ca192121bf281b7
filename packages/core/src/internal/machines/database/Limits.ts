/**
 * The limits on the size and duration of a database's commands, and on the duration of a batch of them.
 * `Batch` and `Evaluator` enforce them. A command that exceeds a limit fails, and its writes are undone.
 *
 * Only the leader runs handlers, and it puts their outcome into the log. So the limits need not be
 * deterministic, and may depend on a node's settings and clocks. If every node enforced the time limit, a
 * command could succeed on a fast node and fail on a slow one.
 */
import type { MachineConfig } from "../model/MachineConfig.ts"
import { readCpuMillis } from "../model/Starvation.ts"
import { sliceMillis } from "../../util/TimeSlice.ts"

const mebibyte = 1024 * 1024

/**
 * The size limit for each of the two large parts of a command's entry. One part is the writes, and the other
 * is the reply together with the timers and jobs that the command schedules.
 *
 * The limit is twice `maxCommandBytes`, so that a handler can store the largest payload, but at least 4 MiB.
 * It is at most 31 MiB, so that both parts together stay below the 64 MiB that every transport can send.
 */
export const maxPartBytes = ({ maxCommandBytes }: MachineConfig): number =>
  Math.min(31 * mebibyte, Math.max(4 * mebibyte, 2 * maxCommandBytes))

/**
 * The time limit of one command. The leader sends no heartbeat while a handler runs, so the handler must end
 * well before the followers start an election. Nobody can depose the only voter, so there the limit is the
 * callers' timeout.
 */
export const maxMillis = (config: MachineConfig, isOnlyVoter: boolean): number =>
  isOnlyVoter ? config.requestTimeoutMillis : config.electionTimeoutMillis / 2

const maxBatchMillis = 25

/**
 * For how long a batch keeps taking more commands, given that a recent batch took `commitMillis` to commit.
 * Only one batch is in flight, so the longer a commit takes, the more work each batch must carry to keep up
 * the throughput. But a batch blocks the event loop, so heartbeats and queries wait for it. Hence the upper
 * bounds. A batch always gets at least the usual time slice.
 */
export const batchMillis = (config: MachineConfig, commitMillis: number): number =>
  Math.max(sliceMillis, Math.min(commitMillis / 3, config.heartbeatIntervalMillis / 4, maxBatchMillis))

/**
 * A command that takes too long fails only if it has used the CPU for more than this share of its time limit.
 * Otherwise its process was paused or starved, which is not the command's fault.
 */
const minCpuShare = 0.5

/** The time limit of each command in one batch. */
export interface TimeLimit {
  readonly millis: number
  /** Whether the batch has used enough CPU time to blame a command for its duration. */
  readonly hasComputed: () => boolean
  /** Whether the command that began at `beganMillis` has exceeded the limit, and is to blame for that. */
  readonly isOverdue: (beganMillis: number) => boolean
}

/**
 * Call it when a batch begins. Where the CPU time is not available, as in a browser, all elapsed time counts.
 */
export const startTimeLimit = (millis: number, nowMillis: () => number): TimeLimit => {
  const cpuMillis = () => readCpuMillis() ?? nowMillis()
  // Reading the CPU time takes a system call, so the start is read once for the batch, and not for each
  // command. A command is therefore also charged for those before it in the batch, which add at most
  // `batchMillis`.
  const beganCpuMillis = cpuMillis()
  const hasComputed = () => cpuMillis() - beganCpuMillis > minCpuShare * millis
  return {
    millis,
    hasComputed,
    isOverdue: (beganMillis) => nowMillis() - beganMillis > millis && hasComputed()
  }
}
