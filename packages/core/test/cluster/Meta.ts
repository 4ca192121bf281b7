import type { ApplyMeta } from "../../src/internal/machines/model/ApplyMeta.ts"
import { LogIndex } from "../../src/internal/raft/model/LogIndex.ts"
import { Term } from "../../src/internal/raft/model/Term.ts"

/** The meta of the command at `position`: as from one leader, with some milliseconds between commands. */
export const metaAt = (position: number): ApplyMeta => ({
  index: LogIndex.make(position + 1),
  term: Term.make(1),
  timestampMillis: 1_700_000_000_000 + position * 7,
  termStartMillis: 1_700_000_000_000,
  uptimeMillis: position * 7,
  machineVersion: 0
})
