/** The limits of an evaluated command. Only the leader checks them, so they need not be deterministic. */
import type { MachineConfig } from "../model/MachineConfig.ts"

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
 * A command fails only if it has computed for this share of its time limit. Otherwise its process was paused
 * or starved.
 */
export const minCpuShare = 0.5

const maxOverruns = 256
const rememberMillis = 60_000

/**
 * The calls that have overrun their time on this node. A statement can be ended only where it writes a row,
 * so a slow one may cost the leadership before its failure is committed. The retries of that call would then
 * depose one leader after the other.
 */
export class Overruns {
  private readonly calls = new Map<string, { readonly count: number; readonly untilMillis: number }>()

  get size(): number {
    return this.calls.size
  }

  count(call: string): number {
    return this.calls.get(call)?.count ?? 0
  }

  add(call: string, nowMillis: number): void {
    this.calls.set(call, { count: this.count(call) + 1, untilMillis: nowMillis + rememberMillis })
  }

  forgetOld(nowMillis: number): void {
    for (const [call, { untilMillis }] of this.calls) {
      if (untilMillis > nowMillis && this.size <= maxOverruns) return
      this.calls.delete(call)
    }
  }
}

/**
 * By how much operators may make a database grow that is over its quota, for example to ban the user who has
 * filled it. The leader counts only their commands, because timers continue too, and would use up a margin
 * above the quota.
 */
export const reserveBytes = 4 * 1024 * 1024
