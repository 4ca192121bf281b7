import type { CheckedEntry } from "../../raft/calls/Proposals.ts"
import { Kind } from "../model/EntryKinds.ts"
import { toSessionKey } from "../model/SessionHeader.ts"
import * as StateDigest from "../model/StateDigest.ts"
import { parseEntry } from "../replica/Commands.ts"

const maxOverruns = 256
const rememberMillis = 60_000

/**
 * The calls that have overrun their time on this node. A statement can be ended only where it writes a row,
 * so a slow one may cost the leadership before its failure is committed. The retries of that call would then
 * depose one leader after the other.
 */
export class Overruns {
  private readonly calls = new Map<string, { readonly count: number; readonly untilMillis: number }>()

  /**
   * A scheduled command gets a second attempt: a garbage collection may have taken its time, and no caller
   * would repeat it.
   */
  mayRun(proposal: CheckedEntry): boolean {
    if (this.calls.size === 0) return true
    const count = this.calls.get(identify(proposal))?.count ?? 0
    return count < (proposal.kind === Kind.Schedule ? 2 : 1)
  }

  add(proposal: CheckedEntry, nowMillis: number): void {
    const call = identify(proposal)
    const count = (this.calls.get(call)?.count ?? 0) + 1
    this.calls.set(call, { count, untilMillis: nowMillis + rememberMillis })
  }

  forgetOld(nowMillis: () => number): void {
    for (const [call, { untilMillis }] of this.calls) {
      if (untilMillis > nowMillis() && this.calls.size <= maxOverruns) return
      this.calls.delete(call)
    }
  }
}

/** What all attempts of a call have in common. */
const identify = (entry: CheckedEntry): string => {
  const { session } = parseEntry(entry)!
  const { payload } = entry
  return session ? toSessionKey(session) : `${payload.byteLength} bytes ${StateDigest.ofBytes(payload)}`
}
