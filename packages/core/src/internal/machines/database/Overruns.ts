/**
 * Remembers the calls whose handlers have exceeded their time limit on this node, so that `Batch` can fail
 * their retries without running them.
 *
 * The time limit alone does not protect the leader, because a statement that writes can be stopped only at a
 * row that it changes. A slow one may block the leader until it is deposed, before the command's failure is
 * committed. The caller then retries with the next leader, and would keep deposing one leader after another.
 * With this record, a node that has already suffered from the call refuses it when it leads again.
 *
 * The record is local to the process, and is not replicated.
 */
import type { CheckedEntry } from "../../raft/calls/Proposals.ts"
import { Kind } from "../model/EntryKinds.ts"
import { toSessionKey } from "../model/SessionHeader.ts"
import * as StateDigest from "../model/StateDigest.ts"
import { parseEntry } from "../replica/Commands.ts"

/** `forgetOld` keeps at most this many calls. */
const maxOverruns = 256
/** For how long a call is remembered after its latest overrun. */
const rememberMillis = 60_000

export class Overruns {
  /** How often each call has overrun, and when it may be forgotten, in the order of their first overruns. */
  private readonly calls = new Map<string, { readonly count: number; readonly untilMillis: number }>()

  /**
   * Whether the handler may run. A caller's command is refused after one overrun. A scheduled command gets a
   * second attempt, because a garbage collection may have used up its time, and it has no caller who would
   * repeat it.
   */
  mayRun(proposal: CheckedEntry): boolean {
    if (this.calls.size === 0) return true
    const count = this.calls.get(identify(proposal))?.count ?? 0
    const maxAttempts = proposal.kind === Kind.Schedule ? 2 : 1
    return count < maxAttempts
  }

  add(proposal: CheckedEntry, nowMillis: number): void {
    const call = identify(proposal)
    const count = (this.calls.get(call)?.count ?? 0) + 1
    this.calls.set(call, { count, untilMillis: nowMillis + rememberMillis })
  }

  /**
   * Forgets the oldest calls, as long as they have expired or there are too many. It runs before every batch,
   * and takes the clock as a function so that it reads no time if there are no calls.
   */
  forgetOld(nowMillis: () => number): void {
    for (const [call, { untilMillis }] of this.calls) {
      if (untilMillis > nowMillis() && this.calls.size <= maxOverruns) return
      this.calls.delete(call)
    }
  }
}

/**
 * A key that all attempts of a call share: its session and sequence number, or without a session, the size
 * and hash of its payload.
 */
const identify = (entry: CheckedEntry): string => {
  const { session } = parseEntry(entry)!
  const { payload } = entry
  return session ? toSessionKey(session) : `${payload.byteLength} bytes ${StateDigest.ofBytes(payload)}`
}
