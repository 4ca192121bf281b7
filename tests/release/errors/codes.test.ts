/**
 * What a caller is told in each situation, at every door. Programs decide by these codes, so they are a
 * promise, however the reasons are named and grouped. `codes.txt` is the table: change a row only on
 * purpose.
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

const web = WebFailures.make(() => Effect.void)

/** Clients of etcd compare the text of its known errors. Our own texts may change. */
const describeEtcd = ({ code, message }: EtcdError): string =>
  message.startsWith("etcdserver: ") ? `${code} ${message.slice("etcdserver: ".length)}` : `${code}`

const describeBody = (body: { readonly error: string; readonly reason?: string }): string =>
  body.reason === undefined ? body.error : `${body.error} ${body.reason}`

/** Only a query can stall its node. */
const ofStore = (error: RaftError) =>
  error.reason._tag === "QueryStalled" ? KvErrors.ofRead(error) : KvErrors.ofWrite(error)

const columns: Record<string, (error: RaftError) => unknown> = {
  outcome: (error) => error.outcome,
  isRetryable: (error) => error.isRetryable,
  route: (error) => JsonCall.toStatus(error),
  web: (error) =>
    Effect.runSync(Effect.provide(Effect.flip(web.failPublicly("Hold", error)), Logger.layer([]))).status,
  "node's port": (error) => describeBody(NodeHttp.toFailure(error)),
  "store's read": (error) => KvErrors.ofRead(error).reason._tag,
  "store's write": (error) => KvErrors.ofWrite(error).reason._tag,
  "store's HTTP": (error) => describeBody(KvHttp.ofWrite(ofStore(error))),
  "etcd's write": (error) => describeEtcd(ErrorMapping.fromKvError(ofStore(error))),
  "etcd's other calls": (error) => describeEtcd(ErrorMapping.fromRaftError(error)),
  "command exits": (error) => commandFailed(ofStore(error)).exitCode,
  "node exits": (error) => {
    ExitCode.assign(error)
    return Runtime.getErrorExitCode(error)
  }
}

const pinned = readFileSync(new URL("codes.txt", import.meta.url), "utf8")
  .trimEnd()
  .split("\n")
  .map((line) => line.split("|").map((cell) => cell.trim()))

/** The store never meets the reasons of an operator's methods, or of the feed of commands. */
const isMethodReason = Schema.is(SpecificReason)
const isOfStore = (column: string): boolean => /^store's|^etcd's write|^command/.test(column)

it("every situation has the outcome, the statuses and the exit codes that the table gives it", () => {
  const rows = Object.entries(situations).map(([situation, reason]) => [
    situation,
    ...Object.entries(columns).map(([name, column]) =>
      isOfStore(name) && !isMethodReason(reason) ? "-" : String(column(fromReason(reason) as RaftError))
    )
  ])
  assert.deepStrictEqual([["situation", ...Object.keys(columns)], ...rows], pinned)
})

it("a login that finds too many passwords waiting gets etcd's code Unavailable", () => {
  const reason = new Overloaded({ bound: KvErrors.passwordsBound, limit: 1 })
  assert.strictEqual(ErrorMapping.fromKvError(KvErrors.because(reason)).code, 14)
})
