/** Arguments for tests that apply commands directly to the state of `ClusterMachine`, without a log. */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import * as Term from "@effect-raft/core/internal/raft/model/Term"

/**
 * The metadata of a log entry with this timestamp and index. All entries belong to the first term, whose
 * leader has been in office since the time 0.
 */
export const metaAt = (timestampMillis: number, index: number): ApplyMeta => ({
  index: LogIndex.make(index),
  term: Term.next(Term.zero),
  timestampMillis,
  termStartMillis: 0,
  uptimeMillis: timestampMillis,
  machineVersion: 0
})

/** Limits for saving a request that are too high to matter: 1 GB of messages, kept for over 11 days. */
export const generousLimits = { maxBytes: 1e9, keepFinishedMillis: 1e9 }
