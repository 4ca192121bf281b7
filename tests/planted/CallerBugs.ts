/**
 * Planted bugs in idempotency keys, and in the `allow` rules that decide who may make a call. `Bug.ts`
 * explains the fields.
 *
 * A _caller_ is the web user or client on whose behalf a call is made. A _denial_ is the refusal of a call by
 * an `allow` rule. An _operator_ is a client that the rule `allow.operate` accepts, and that may make any
 * call.
 *
 * The simulations "Journals" and "SqlJournals" detect these bugs. Their callers retry commands with the same
 * key, while other commands revoke and grant their access.
 */
import type { Bug } from "./Bug.ts"

const firstReply =
  "a retry with the same key gets the first reply, and has no effect (docs/guides/machines/remote-clients.md)"

export const callerBugs: ReadonlyArray<Bug> = [
  {
    name: "all callers share their idempotency keys",
    claim: "each caller has its own keys (docs/guides/machines/remote-clients.md)",
    file: "machines/model/IdempotencyKey.ts",
    find: "string => owner + key",
    replace: "string => owner.slice(0, 0) + key",
    machine: "Journals"
  },
  {
    name: "all callers of a SQL machine share their idempotency keys",
    claim: "each caller has its own keys (docs/guides/machines/remote-clients.md)",
    package: "sqlite",
    file: "sql/KeyRows.ts",
    find: "WHERE owner = ? AND key = ?",
    replace: "WHERE ? NOT NULL AND key = ?",
    machine: "SqlJournals"
  },
  {
    name: "idempotency keys are not restored from a snapshot",
    claim: firstReply,
    file: "machines/sessions/KeyTable.ts",
    find: "this.bytes = totals?.usedBytes ?? 0",
    replace: "this.bytes = 0 * (totals?.usedBytes ?? 0)",
    machine: "Journals"
  },
  {
    name: "a denial uses up its idempotency key",
    seed: 3,
    claim: "a denied call has no effect (docs/guides/machines/remote-clients.md)",
    file: "machines/sessions/KeyTable.ts",
    find: "if (answer instanceof Uint8Array && isRefusal(answer)) return false",
    replace: "",
    machine: "Journals"
  },
  {
    name: "an idempotency key with a different payload gets the first reply",
    claim: "a key identifies one call, and cannot be used for another (the error IdempotencyKeyReused)",
    file: "machines/sessions/KeyTable.ts",
    find: "if (kept.fingerprint !== call.fingerprint) return undefined",
    replace: "",
    machine: "Journals"
  },
  {
    name: "the idempotency key of a command in a session is not looked up",
    claim: firstReply,
    file: "machines/sessions/RunDecision.ts",
    find: "if (reply !== undefined) return",
    replace: "if (reply !== undefined && session === undefined) return",
    machine: "Journals"
  },
  {
    name: "a caller's idempotency key is looked up among the keys of commands without a caller",
    claim: firstReply,
    file: "machines/sessions/RunDecision.ts",
    find: "toCall(key, caller)",
    replace: "toCall(key, undefined)",
    machine: "SqlJournals"
  },
  {
    name: "allow is checked only before a command is proposed",
    claim: "a node that is behind cannot accept a write that the cluster forbids (the module Caller)",
    file: "machines/definition/HandlerRunners.ts",
    find: "const caller = sender && Authorization.authorize(machine, { state, version }, sender, () => command)",
    replace:
      "const verdict = sender && Authorization.authorize(machine, { state, version }, sender, () => command)\nconst caller = (verdict instanceof Error ? sender : verdict) as typeof verdict",
    machine: "SqlJournals"
  },
  {
    name: "a node that is behind denies a command without a linearizable read",
    claim: "a call is allowed if its caller was granted access before the call began (paper, 8)",
    file: "service/layers/AuthorizedChannel.ts",
    find: "send() : confirmDenial()",
    replace: "send() : Effect.fail(fromReason(denial))",
    machine: "Journals"
  },
  {
    name: "the retry of a command that has revoked its own access is denied",
    claim: firstReply,
    file: "machines/definition/Authorization.ts",
    find: "isRetry?.() === true ?",
    replace: 'isRetry?.() === true && sender.kind !== "web" ?',
    machine: "Journals"
  },
  {
    name: "a web user with the id of an operator gets that operator's rights",
    claim: "a web user is never an operator (the module Caller)",
    file: "machines/definition/Authorization.ts",
    find: 'const operateVerdict = kind !== "web" && (',
    replace: "const operateVerdict = (",
    machine: "Journals"
  }
]
