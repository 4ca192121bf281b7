/**
 * Hand-written binary codecs for transactions, range queries and their replies. `KvMachine` uses them instead
 * of the codecs that it would derive from the Schemas, which take many times as long. Speed matters here,
 * because every write of Kubernetes is a transaction, and every read of an etcd client is a range.
 *
 * A decoder must read the same fields in the same order as its encoder writes them (see `Wire`). Many fields
 * are read inside an object literal, so the order of its properties matters. A name is encoded as its index
 * in a list, so the order of each such list is part of the format too.
 *
 * The Schemas' checks do not run, so the codecs of requests validate what they encode and decode. They throw
 * a `SchemaError` if a request or its bytes are invalid.
 */
import { isStateRevision } from "../store/Entry.ts"
import { reject } from "../store/Invalid.ts"
import * as KeyRange from "../store/KeyRange.ts"
import * as RangeRequest from "./RangeRequest.ts"
import * as TxnCommand from "./TxnCommand.ts"
import * as TxnValidation from "./TxnValidation.ts"
import { codec, type Reader, type Writer } from "./Wire.ts"

// Ranges

/**
 * The forms of a range: a single key, all keys from a bound on, or the keys between two bounds. Only the last
 * form needs a second bound.
 */
const rangeKinds = ["key", "from", "between"] as const

const kindOf = (range: KeyRange.Bounds): (typeof rangeKinds)[number] => {
  if (KeyRange.isOneKey(range)) return "key"
  return range.to === null ? "from" : "between"
}

const writeBounds = (out: Writer, range: KeyRange.Bounds): void => {
  const kind = kindOf(range)
  out.name(rangeKinds, kind)
  out.key(range.from)
  if (kind === "between") out.key(range.to!)
}

const readBounds = (input: Reader): KeyRange.Bounds => {
  const kind = input.name(rangeKinds)
  const from = input.key()
  switch (kind) {
    case "key":
      return KeyRange.from(from)
    case "from":
      return { from, to: null }
    case "between":
      return { from, to: input.key() }
  }
}

/** The numeric options of a range request, in the order in which they are encoded. */
const optionalNumbers = ["limit", ...RangeRequest.filterNames] as const

const writeRangeRequest = (out: Writer, request: RangeRequest.RangeRequest): void => {
  writeBounds(out, request.range)
  out.name(RangeRequest.sortFields, request.sortBy ?? "key")
  out.flag(request.isReversed === true)
  out.flag(request.keysOnly === true)
  out.flag(request.complete === true)
  for (const name of optionalNumbers) writeOptionalNumber(out, request[name])
}

/** Writes a flag that says whether a number follows, and then the number. */
const writeOptionalNumber = (out: Writer, number: number | undefined): void => {
  out.flag(number !== undefined)
  if (number !== undefined) out.number(number)
}

const readRangeRequest = (input: Reader): RangeRequest.RangeRequest => {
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

/**
 * Reads the entries of a reply (`RecordFormat`). It copies them out of the message, because the caller may
 * keep and change their values.
 */
const readRecords = (input: Reader): Uint8Array => new Uint8Array(input.bytes())

const readRangeResult = (input: Reader): RangeRequest.RangeResult => ({
  revision: input.number(),
  count: input.number(),
  records: readRecords(input),
  more: input.flag(),
  next: input.flag() ? readBounds(input) : null
})

/** Returns the query if it is valid, and throws otherwise. */
const checkQuery = (query: RangeRequest.RangeQuery): RangeRequest.RangeQuery => {
  const problem = RangeRequest.validate(query)
  if (problem !== undefined) return reject(problem.message)
  return isStateRevision(query.revision ?? 0) ? query : reject(`invalid revision ${query.revision}`)
}

export const rangeQuery = codec<RangeRequest.RangeQuery>(
  (out, query) => {
    writeRangeRequest(out, checkQuery(query))
    writeOptionalNumber(out, query.revision)
  },
  (input) => {
    const request = readRangeRequest(input)
    const hasRevision = input.flag()
    return checkQuery(hasRevision ? { ...request, revision: input.number() } : request)
  }
)

export const rangeAnswer = codec<RangeRequest.RangeAnswer>(
  (out, answer) => {
    out.flag(answer._tag === "Entries")
    if (answer._tag === "Entries") return writeRangeResult(out, answer)
    out.number(answer.oldest)
    out.number(answer.revision)
  },
  (input) => {
    const hasEntries = input.flag()
    return hasEntries
      ? { _tag: "Entries", ...readRangeResult(input) }
      : { _tag: "NoHistory", oldest: input.number(), revision: input.number() }
  }
)

// Transactions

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
  if (field === "lease") return { range, field, relation, to: input.int64() }
  return { range, field, relation, to: input.number() }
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
      writeLease(out, lease)
      return out.flag(previous)
    }
    case "Delete":
      writeBounds(out, operation.range)
      return out.flag(operation.previous)
    case "Range":
      return writeRangeRequest(out, operation)
    case "Txn":
      return writeTxn(out, operation)
  }
}

/** `depth` is that of the transaction to which the operation belongs. */
const readOperation = (input: Reader, depth: number): TxnCommand.Operation => {
  switch (input.name(operationTags)) {
    case "Put":
      return {
        _tag: "Put",
        key: input.key(),
        value: input.flag() ? input.bytes() : null,
        lease: readLease(input),
        previous: input.flag()
      }
    case "Delete":
      return { _tag: "Delete", range: readBounds(input), previous: input.flag() }
    case "Range":
      return { _tag: "Range", ...readRangeRequest(input) }
    case "Txn":
      return { _tag: "Txn", ...readTxn(input, depth + 1) }
  }
}

type PutLease = (typeof TxnCommand.PutOperation.Type)["lease"]

/**
 * Writes a flag that says whether the put sets a lease, and then its id. 0 is no valid id, and stands for
 * none.
 */
const writeLease = (out: Writer, lease: PutLease): void => {
  out.flag(lease !== "keep")
  if (lease !== "keep") out.int64(lease ?? 0n)
}

const readLease = (input: Reader): PutLease => {
  const setsLease = input.flag()
  if (!setsLease) return "keep"
  const id = input.int64()
  return id === 0n ? null : id
}

const writeTxn = (out: Writer, txn: TxnCommand.Txn): void => {
  out.list(txn.if, writeComparison)
  out.list(txn.then, writeOperation)
  out.list(txn.else, writeOperation)
}

const readTxn = (input: Reader, depth: number): TxnCommand.Txn => {
  // `TxnValidation.validate` checks the depth too, but only after decoding. By then, a message with thousands
  // of levels would have overflowed the stack.
  if (depth > TxnCommand.maxDepth) return reject("the transaction is nested too deeply")
  const operation = () => readOperation(input, depth)
  return { if: input.list(readComparison), then: input.list(operation), else: input.list(operation) }
}

const txnCodec = ({ isQuery }: { readonly isQuery: boolean }) => {
  const check = (txn: TxnCommand.Txn): TxnCommand.Txn => {
    const problem = TxnValidation.validate(txn)
    if (problem !== undefined) return reject(problem.message)
    return isQuery && !TxnCommand.isReadOnly(txn) ? reject("a query cannot write") : txn
  }
  return codec<TxnCommand.Txn>(
    (out, txn) => writeTxn(out, check(txn)),
    (input) => check(readTxn(input, 1))
  )
}

/**
 * The payload of the `Txn` command. The values in a decoded transaction are views of the message, not copies.
 */
export const txn = txnCodec({ isQuery: false })

/**
 * The payload of the `ReadTxn` query. It has the format of `txn`, but refuses a transaction that could write.
 */
export const readOnlyTxn = txnCodec({ isQuery: true })

// The results of transactions

const resultTags = ["Put", "Deleted", "Range", "Txn"] as const

const writeResult = (out: Writer, result: TxnCommand.Result): void => {
  out.name(resultTags, result._tag)
  switch (result._tag) {
    case "Put":
      out.number(result.revision)
      return out.bytes(result.previous)
    case "Deleted":
      out.number(result.revision)
      out.number(result.count)
      return out.bytes(result.previous)
    case "Range":
      return writeRangeResult(out, result)
    case "Txn":
      return writeOutcome(out, result)
  }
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

/** What the reply to a transaction and the result of a nested one have in common. */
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
