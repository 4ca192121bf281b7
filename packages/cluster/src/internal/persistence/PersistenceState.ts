/**
 * The part of the state that is behind Effect's persistence.
 */
import * as Schema from "effect/Schema"
import { Circuit, Circuits } from "./Circuits.ts"
import { PersistedEntries, PersistedEntry } from "./PersistedEntries.ts"
import { QueueConsumer, QueueElement } from "./QueueRecords.ts"
import { Queues } from "./Queues.ts"
import { RateLimit, RateLimits } from "./RateLimits.ts"

export const PersistenceRecord = Schema.Union([
  PersistedEntry,
  QueueConsumer,
  QueueElement,
  RateLimit,
  Circuit
])
export type PersistenceRecord = typeof PersistenceRecord.Type

export class PersistenceState {
  readonly entries = new PersistedEntries()
  readonly queues = new Queues()
  readonly limits = new RateLimits()
  readonly circuits = new Circuits()

  records(): ReadonlyArray<PersistenceRecord> {
    return [
      ...this.entries.records(),
      ...this.queues.records(),
      ...this.limits.records(),
      ...this.circuits.records()
    ]
  }

  restore(record: PersistenceRecord): void {
    switch (record._tag) {
      case "PersistedEntry":
        return this.entries.restore(record)
      case "QueueConsumer":
      case "QueueElement":
        return this.queues.restore(record)
      case "RateWindow":
      case "TokenBucket":
      case "AdaptiveRate":
        return this.limits.restore(record)
      case "Circuit":
        return this.circuits.restore(record)
    }
  }
}
