/**
 * Codecs for transactions and ranges: every write of Kubernetes is a transaction, and every read of an etcd
 * client a range. Those derived from the Schemas take many times as long. The order of each list of names is
 * part of the format.
 */
import { isStateRevision } from "../store/Entry.ts"
import { reject } from "../store/Invalid.ts"
import * as KeyRange from "../store/KeyRange.ts"
import * as RangeRequest from "./RangeRequest.ts"
import * as TxnCommand from "./TxnCommand.ts"
import { codec, type Reader, type Writer } from "./Wire.ts"

const rangeKinds = ["key", "from", "between"] as const

const writeBounds = (out: Writer, range: KeyRange.Bounds): void => {
  const kind = KeyRange.isOneKey(range) ? "key" : range.to === null ? "from" : "between"
  out.name(rangeKinds, kind)
  out.key(range.from)
  if (kind === "between") out.key(range.to!)
}

const readBounds = (input: Reader): KeyRange.Bounds => {
  const kind = input.name(rangeKinds)
  const from = input.key()
  return kind === "key" ? KeyRange.from(from) : { from, to: kind === "from" ? null : input.key() }
}

const optionalNumbers = ["limit", ...RangeRequest.filterNames] as const

const writeRequest = (out: Writer, request: RangeRequest.RangeRequest): void => {
  writeBounds(out, request.range)
  out.name(RangeRequest.sortFields, request.sortBy ?? "key")
  out.flag(request.isReversed === true)
  out.flag(request.keysOnly === true)
  out.flag(request.complete === true)
  for (const name of optionalNumbers) writeOptional(out, request[name])
}

const writeOptional = (out: Writer, number: number | undefined): void => {
  out.flag(number !== undefined)
  if (number !== undefined) out.number(number)
}

const readRequest = (input: Reader): RangeRequest.RangeRequest => {
  const request: { -readonly [Name in keyof RangeRequest.RangeRequest]: RangeRequest.RangeRequest[Name] } = {
    range: readBounds(input),
    sortBy: input.name(RangeRequest.sortFields),
    isReversed: input.flag(),
    keysOnly: input.flag(),
    complete: input.flag()
  }
  for (const name of optionalNumbers) if (input.flag()) request[name] = input.number()
  return request
}

const writeRangeResult = (
  out: Writer,
  { count, more, next, records, revision }: RangeRequest.RangeResult
) => {
  out.number(revision)
  out.number(count)
  out.bytes(records)
  out.flag(more)
  out.flag(next !== null)
  if (next !== null) writeBounds(out, next)
}

/** A copy, because the caller may keep and change the values. */
const readRecords = (input: Reader): Uint8Array => new Uint8Array(input.bytes())

const readRangeResult = (input: Reader): RangeRequest.RangeResult => ({
  revision: input.number(),
  count: input.number(),
  records: readRecords(input),
  more: input.flag(),
  next: input.flag() ? readBounds(input) : null
})

const checkQuery = (query: RangeRequest.RangeQuery): RangeRequest.RangeQuery => {
  const problem = RangeRequest.validate(query)
  if (problem !== undefined) return reject(problem.message)
  return isStateRevision(query.revision ?? 0) ? query : reject(`invalid revision ${query.revision}`)
}

export const rangeQuery = codec<RangeRequest.RangeQuery>(
  (out, query) => {
    writeRequest(out, checkQuery(query))
    writeOptional(out, query.revision)
  },
  (input) => {
    const request = readRequest(input)
    return checkQuery(input.flag() ? { ...request, revision: input.number() } : request)
  }
)

export const rangeAnswer = codec<RangeRequest.RangeAnswer>(
  (out, answer) => {
    out.flag(answer._tag === "Entries")
    if (answer._tag === "Entries") return writeRangeResult(out, answer)
    out.number(answer.oldest)
    out.number(answer.revision)
  },
  (input) =>
    input.flag()
      ? { _tag: "Entries", ...readRangeResult(input) }
      : { _tag: "NoHistory", oldest: input.number(), revision: input.number() }
)

const comparedFields = ["revision", "createRevision", "version", "lease", "value"] as const

const writeComparison = (out: Writer, { field, range, relation, to }: TxnCommand.Comparison): void => {
  writeBounds(out, range)
  out.name(comparedFields, field)
  out.name(TxnCommand.relations, relation)
  if (field === "value") out.bytes(to)
  else if (field === "lease") out.int64(to)
  else out.number(to)
}

const readComparison = (input: Reader): TxnCommand.Comparison => {
  const range = readBounds(input)
  const field = input.name(comparedFields)
  const relation = input.name(TxnCommand.relations)
  if (field === "value") return { range, field, relation, to: input.bytes() }
  return field === "lease"
    ? { range, field, relation, to: input.int64() }
    : { range, field, relation, to: input.number() }
}

const operationTags = ["Put", "Delete", "Range", "Txn"] as const

const writeOperation = (out: Writer, operation: TxnCommand.Operation): void => {
  out.name(operationTags, operation._tag)
  switch (operation._tag) {
    case "Put": {
      const { key, lease, previous, value } = operation
      out.key(key)
      out.flag(value !== null)
      if (value !== null) out.bytes(value)
      out.flag(lease !== "keep")
      if (lease !== "keep") out.int64(lease ?? 0n)
      return out.flag(previous)
    }
    case "Delete":
      writeBounds(out, operation.range)
      return out.flag(operation.previous)
    case "Range":
      return writeRequest(out, operation)
    case "Txn":
      return writeTxn(out, operation)
  }
}

const readOperation = (input: Reader, depth: number): TxnCommand.Operation => {
  switch (input.name(operationTags)) {
    case "Put":
      return {
        _tag: "Put",
        key: input.key(),
        value: input.flag() ? input.bytes() : null,
        lease: input.flag() ? input.int64() || null : "keep",
        previous: input.flag()
      }
    case "Delete":
      return { _tag: "Delete", range: readBounds(input), previous: input.flag() }
    case "Range":
      return { _tag: "Range", ...readRequest(input) }
    case "Txn":
      return { _tag: "Txn", ...readTxn(input, depth + 1) }
  }
}

const writeTxn = (out: Writer, txn: TxnCommand.Txn): void => {
  out.list(txn.if, writeComparison)
  out.list(txn.then, writeOperation)
  out.list(txn.else, writeOperation)
}

const readTxn = (input: Reader, depth: number): TxnCommand.Txn => {
  if (depth > TxnCommand.maxDepth) return reject("the transaction is nested too deeply")
  const operation = () => readOperation(input, depth)
  return { if: input.list(readComparison), then: input.list(operation), else: input.list(operation) }
}

const txnCodec = (isQuery: boolean) => {
  const check = (txn: TxnCommand.Txn): TxnCommand.Txn => {
    const problem = TxnCommand.validate(txn)
    if (problem !== undefined) return reject(problem.message)
    return isQuery && !TxnCommand.isReadOnly(txn) ? reject("a query cannot write") : txn
  }
  return codec<TxnCommand.Txn>(
    (out, txn) => writeTxn(out, check(txn)),
    (input) => check(readTxn(input, 1))
  )
}

/** Decoded values are views of the bytes. */
export const txn = txnCodec(false)

/** As `txn`, and refuses writes. */
export const readOnlyTxn = txnCodec(true)

const resultTags = ["Put", "Deleted", "Range", "Txn"] as const

const writeResult = (out: Writer, result: TxnCommand.Result): void => {
  out.name(resultTags, result._tag)
  if (result._tag === "Range") return writeRangeResult(out, result)
  if (result._tag === "Txn") return writeOutcome(out, result)
  out.number(result.revision)
  if (result._tag === "Deleted") out.number(result.count)
  out.bytes(result.previous)
}

const readResult = (input: Reader): TxnCommand.Result => {
  switch (input.name(resultTags)) {
    case "Put":
      return { _tag: "Put", revision: input.number(), previous: readRecords(input) }
    case "Deleted":
      return {
        _tag: "Deleted",
        revision: input.number(),
        count: input.number(),
        previous: readRecords(input)
      }
    case "Range":
      return { _tag: "Range", ...readRangeResult(input) }
    case "Txn":
      return { _tag: "Txn", ...readOutcome(input) }
  }
}

type Outcome = Omit<TxnCommand.TxnDone, "revision">

const writeOutcome = (out: Writer, { results, succeeded }: Outcome): void => {
  out.flag(succeeded)
  out.list(results, writeResult)
}

const readOutcome = (input: Reader): Outcome => ({ succeeded: input.flag(), results: input.list(readResult) })

export const txnDone = codec<TxnCommand.TxnDone>(
  (out, done) => {
    out.number(done.revision)
    writeOutcome(out, done)
  },
  (input) => ({ revision: input.number(), ...readOutcome(input) })
)
