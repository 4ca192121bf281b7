/**
 * Converts ranges and transactions between the form that callers of `Kv` see (`TxnTypes.ts`) and the form
 * that the state machine uses. The main difference is that the state machine returns entries as _records_,
 * their binary encoding, joined in one byte array. They are decoded here.
 */
import type * as Arguments from "./Arguments.ts"
import type { Operation, RangeResult, TxnResult } from "./TxnTypes.ts"
import * as RangeRequest from "./machine/RangeRequest.ts"
import type * as TxnCommand from "./machine/TxnCommand.ts"
import * as KeyRange from "./store/KeyRange.ts"

/** Builds the state machine's request for a range, in which the option `reverse` is named `isReversed`. */
export const toRequest = (
  range: KeyRange.KeyRange,
  { reverse, ...options }: typeof Arguments.txnRange.Type
): RangeRequest.RangeRequest => ({
  range: KeyRange.from(range),
  ...options,
  ...(reverse !== undefined && { isReversed: reverse })
})

/** Decodes the state machine's answer to a range request. */
export const toRangeResult = ({
  count,
  more,
  next,
  records,
  revision
}: RangeRequest.RangeResult): RangeResult => ({
  revision,
  entries: RangeRequest.entriesOf(records),
  count,
  more,
  next
})

/**
 * Decodes the state machine's answer to a transaction. The answer has one result for each operation of the
 * branch that ran, in order. The compiler cannot know that these match `Then` or `Else`, hence the cast.
 */
export const toTxnResult = <
  Then extends ReadonlyArray<Operation>,
  Else extends ReadonlyArray<Operation>
>(answer: {
  readonly succeeded: boolean
  readonly results: ReadonlyArray<TxnCommand.Result>
}): TxnResult<Then, Else> =>
  ({ succeeded: answer.succeeded, results: answer.results.map(toOperationResult) }) as unknown as TxnResult<
    Then,
    Else
  >

/** Decodes the result of one operation into the shape that the type `ResultOf` promises. */
const toOperationResult = (result: TxnCommand.Result): unknown => {
  switch (result._tag) {
    case "Put":
      return { revision: result.revision, previous: RangeRequest.entriesOf(result.previous)[0] ?? null }
    case "Deleted":
      return {
        revision: result.revision,
        count: result.count,
        previous: RangeRequest.entriesOf(result.previous)
      }
    case "Range":
      return toRangeResult(result)
    case "Txn":
      return toTxnResult(result)
  }
}
