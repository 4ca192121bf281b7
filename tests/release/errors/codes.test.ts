/**
 * Pins the codes that a caller gets from each of our APIs when a call fails. Programs make decisions by these
 * codes, so they must stay the same even if we rename or regroup the errors' reasons.
 *
 * `codes.txt` is the expected table, with a row for each example in `Situations.ts` and a column for each
 * entry of `columns` below. Change a row only on purpose. No node runs here: each example goes directly to
 * the functions that translate errors. _The store_ is the key-value store.
 */
import { fromReason, Overloaded, type RaftError, SpecificReason } from "@effect-raft/core/RaftError"
import { JsonCall } from "@effect-raft/core/unstable"
import type { EtcdError } from "@effect-raft/etcd/internal/protocol/EtcdError"
import * as ErrorMapping from "@effect-raft/etcd/internal/services/ErrorMapping"
import * as KvErrors from "@effect-raft/kv/internal/Errors"
import * as KvHttp from "@effect-raft/kv/internal/http/Failures"
import * as ExitCode from "@effect-raft/node/internal/ExitCode"
import * as NodeHttp from "@effect-raft/node/internal/http/ApiError"
import * as WebFailures from "@effect-raft/web/internal/Failures"
import { assert, it } from "@effect/vitest"
import { Effect, Logger, Runtime, Schema } from "effect"
import { readFileSync } from "node:fs"
import { commandFailed } from "../../../packages/cli/src/client/Store.ts"
import { situations } from "./Situations.ts"

const webFailures = WebFailures.make(() => Effect.void)

/** The HTTP status that a web page gets for a failed call. The method's name, "Hold", is arbitrary. */
const toWebStatus = (error: RaftError) => {
  const publicError = Effect.flip(webFailures.failPublicly("Hold", error))
  return Effect.runSync(Effect.provide(publicError, Logger.layer([]))).status
}

/**
 * The gRPC code of an error. If the message is one of etcd's own, its text follows, because etcd's clients
 * compare it. Our own messages may change, so they are left out.
 */
const describeEtcd = ({ code, message }: EtcdError): string =>
  message.startsWith("etcdserver: ") ? `${code} ${message.slice("etcdserver: ".length)}` : `${code}`

/** The fields `error` and `reason` of an HTTP error's body. */
const describeBody = (body: { readonly error: string; readonly reason?: string }): string =>
  body.reason === undefined ? body.error : `${body.error} ${body.reason}`

/** The store's error for a write, except for `QueryStalled`, with which only a read can fail. */
const toKvError = (error: RaftError) =>
  error.reason._tag === "QueryStalled" ? KvErrors.ofRead(error) : KvErrors.ofWrite(error)

/** Computes the cell of each column, under the column's heading in `codes.txt`. */
const columns: Record<string, (error: RaftError) => unknown> = {
  // The fields of the `RaftError` itself.
  outcome: (error) => error.outcome,
  isRetryable: (error) => error.isRetryable,
  // The general HTTP status for a failed call, and the one that a web page gets.
  route: (error) => JsonCall.toStatus(error),
  web: toWebStatus,
  // The body of the answer from a node's own HTTP API.
  "node's port": (error) => describeBody(NodeHttp.toFailure(error)),
  // The reasons of the store's `KvError`, and the body of the answer from its HTTP API.
  "store's read": (error) => KvErrors.ofRead(error).reason._tag,
  "store's write": (error) => KvErrors.ofWrite(error).reason._tag,
  "store's HTTP": (error) => describeBody(KvHttp.ofWrite(toKvError(error))),
  // The errors of the etcd API.
  "etcd's write": (error) => describeEtcd(ErrorMapping.fromKvError(toKvError(error))),
  "etcd's other calls": (error) => describeEtcd(ErrorMapping.fromRaftError(error)),
  // The exit code of the CLI when its call to the store fails, and that of a node which stops with the error.
  "command exits": (error) => commandFailed(toKvError(error)).exitCode,
  "node exits": (error) => {
    ExitCode.assign(error)
    return Runtime.getErrorExitCode(error)
  }
}

/** The columns whose errors pass through the store. */
const storeColumns = new Set([
  "store's read",
  "store's write",
  "store's HTTP",
  "etcd's write",
  "command exits"
])

/**
 * Whether a state machine's method can fail with this reason. The store never meets the other reasons, which
 * belong to `changeMembership`, `transferLeadership`, `takeSnapshot` and `committed`.
 */
const isMethodReason = Schema.is(SpecificReason)

/** The cells of a situation's row, with "-" where the situation cannot occur. */
const computeCells = (reason: (typeof situations)[keyof typeof situations]) =>
  Object.entries(columns).map(([heading, computeCell]) => {
    if (storeColumns.has(heading) && !isMethodReason(reason)) return "-"
    return String(computeCell(fromReason(reason) as RaftError))
  })

/** The cells of `codes.txt`, row by row, beginning with the headings. */
const pinnedTable = readFileSync(new URL("codes.txt", import.meta.url), "utf8")
  .trimEnd()
  .split("\n")
  .map((line) => line.split("|").map((cell) => cell.trim()))

it("every situation has the outcome, the statuses and the exit codes that codes.txt gives it", () => {
  const headings = ["situation", ...Object.keys(columns)]
  const rows = Object.entries(situations).map(([situation, reason]) => [situation, ...computeCells(reason)])
  assert.deepStrictEqual([headings, ...rows], pinnedTable)
})

it("a login gets etcd's code Unavailable if too many passwords are waiting to be checked", () => {
  const grpcUnavailable = 14
  const reason = new Overloaded({ bound: KvErrors.passwordsBound, limit: 1 })
  assert.strictEqual(ErrorMapping.fromKvError(KvErrors.because(reason)).code, grpcUnavailable)
})
