/** The state of a machine without a node, a log or sessions, for tests that apply commands by hand. */
import * as LiveQueries from "../../src/internal/machines/live/LiveQueries.ts"
import * as Requests from "../../src/internal/machines/live/Requests.ts"
import type { Machine } from "../../src/internal/machines/definition/Machine.ts"
import { makeBackend } from "../../src/internal/machines/replica/Replica.ts"
import { metaAt } from "../cluster/Meta.ts"

export const standalone = (machine: Machine) => {
  const backend = makeBackend(machine)
  const { applied, digest, execute, restore, snapshot } = backend
  const liveQueries = LiveQueries.make(machine, applied)
  return {
    apply: execute,
    snapshot,
    restore,
    digest,
    view: () => applied,
    upgrade: (to: number) => backend.upgrade(to, metaAt(applied.index)),
    subscribe: (request: Uint8Array, onReady: () => void) =>
      Requests.subscribe(machine, applied, liveQueries, request, onReady)
  }
}
