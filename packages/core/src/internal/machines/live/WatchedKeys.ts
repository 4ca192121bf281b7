/**
 * Watches the idempotency keys of the pending commands of a query set's subscriber, for `QuerySets.ts`. A key
 * is _included_ once this node has applied its command. The set's next transition reports the key, which
 * tells a page that its queries now show the effect of that command.
 *
 * Beyond `maxWatchedKeys`, the oldest key is forgotten, and never reported.
 */
import * as Authorization from "../definition/Authorization.ts"
import type { Machine } from "../definition/Machine.ts"
import type { AppliedState } from "../model/AppliedState.ts"
import { maxWatchedKeys } from "../model/QuerySet.ts"
import type { Sender } from "../model/Sender.ts"
import type { KeyTable } from "../sessions/KeyTable.ts"

export interface Options {
  readonly machine: Machine
  readonly view: () => AppliedState
  readonly keys: Pick<KeyTable, "watch">
}

/** `onReady` is called when a watched key has become included. */
export const make = (options: Options, caller: Sender | undefined, onReady: () => void) => {
  /** For each watched key, oldest first: the function that ends its watch. */
  const watched = new Map<string, () => void>()
  /** The watched keys that the next transition reports. */
  const included = new Set<string>()

  const watch = (key: string): void => {
    // A key that is watched again becomes the newest.
    forget(key)
    if (watched.size >= maxWatchedKeys) {
      const [oldest] = watched.keys()
      forget(oldest!)
    }
    // A client that may not call on behalf of this web user must not learn which keys the user has.
    const denial = caller && Authorization.checkForwarding(options.machine, options.view().current, caller)
    if (denial !== undefined) return
    const stop = options.keys.watch(key, caller, () => {
      included.add(key)
      onReady()
    })
    watched.set(key, stop)
  }

  const forget = (key: string): void => {
    watched.get(key)?.()
    watched.delete(key)
    included.delete(key)
  }

  return {
    watch,
    isIncluded: (key: string): boolean => included.has(key),
    hasIncluded: (): boolean => included.size > 0,
    /** Returns the included keys and stops watching them, so that each is reported once. */
    takeIncluded: (): ReadonlyArray<string> => {
      const keys = Array.from(included)
      keys.forEach(forget)
      return keys
    },
    close: (): void => {
      for (const stop of watched.values()) stop()
    }
  }
}
