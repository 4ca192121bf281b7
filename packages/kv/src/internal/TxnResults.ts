/**
 * Converts between what callers of `Kv` pass and receive, and the payloads and replies of the state machine.
 */
import type * as Arguments from "./Arguments.ts"
import type { Operation, RangeResult, TxnResult } from "./TxnTypes.ts"
import * as RangeRequest from "./machine/RangeRequest.ts"
import type * as TxnCommand from "./machine/TxnCommand.ts"
import * as KeyRange from "./store/KeyRange.ts"

/** The request for a range. */
export const toRequest = (
  range: KeyRange.KeyRange,
  { reverse, ...options }: typeof Arguments.txnRange.Type
): RangeRequest.RangeRequest => ({
  range: KeyRange.from(range),
  ...options,
  ...(reverse !== undefined && { isReversed: reverse })
})

/** The result of a range. */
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

/** The result of the transaction to which the machine gave this answer. */
export const toTxnResult = <
  Then extends ReadonlyArray<Operation>,
  Else extends ReadonlyArray<Operation>
>(answer: {
  readonly succeeded: boolean
  readonly results: ReadonlyArray<TxnCommand.Result>
}): TxnResult<Then, Else> =>
  ({ succeeded: answer.succeeded, results: answer.results.map(resultOf) }) as unknown as TxnResult<Then, Else>

const resultOf = (result: TxnCommand.Result): unknown => {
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
