/**
 * The behaviour of the `Kv` service that must be the same however it is provided. `service.test.ts` runs
 * these cases in memory, on a node of a test cluster, and through a remote client. Each case gets a new,
 * empty store. The folder `service` has one file of cases for each subject.
 *
 * A _revision_ is the log index of a write. The cases take revisions from the replies, because a cluster's
 * log also has entries of its own.
 */
import { describe } from "@effect/vitest"
import type * as Effect from "effect/Effect"
import type { KvError } from "../../src/KvError.ts"
import type { Case, Store } from "./service/Case.ts"
import * as InvalidCallCases from "./service/InvalidCallCases.ts"
import * as KeyCases from "./service/KeyCases.ts"
import * as LeaseCases from "./service/LeaseCases.ts"
import * as TransactionCases from "./service/TransactionCases.ts"
import * as WatchCases from "./service/WatchCases.ts"

const cases: ReadonlyArray<Case> = [
  ...KeyCases.cases,
  ...TransactionCases.cases,
  ...WatchCases.cases,
  ...LeaseCases.cases,
  ...InvalidCallCases.cases
]

/**
 * Registers all cases for one way of providing the service, which `layer` describes in the titles. `test`
 * must register a test that runs `program` with a new, empty store.
 */
export const add = (
  layer: string,
  test: (name: string, program: (kv: Store) => Effect.Effect<void, KvError>) => void
): void => {
  describe(`the store, ${layer}`, () => {
    for (const { name, program } of cases) test(name, program)
  })
}
