/** The context of commands in tests of the rules. */
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import * as Term from "@effect-raft/core/internal/raft/model/Term"

/** A command at a time of the log. One leader is in office. */
export const metaAt = (timestampMillis: number, index: number): ApplyMeta => ({
  index: LogIndex.make(index),
  term: Term.next(Term.zero),
  timestampMillis,
  termStartMillis: 0,
  uptimeMillis: timestampMillis,
  machineVersion: 0
})

export const limits = { maxBytes: 1e9, keepFinishedMillis: 1e9 }
