/** Bugs of idempotency keys and of `allow`. */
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
    claim: "a key stands for one call (the error IdempotencyKeyReused)",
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
    name: "the key of a caller is looked up among those of the node's process",
    claim: firstReply,
    file: "machines/sessions/RunDecision.ts",
    find: "toCall(key, caller)",
    replace: "toCall(key, undefined)",
    machine: "SqlJournals"
  },
  {
    name: "allow is checked only before a command is proposed",
    claim: "a node that is behind cannot accept a write that the cluster forbids (the module Caller)",
    file: "machines/definition/Compiler.ts",
    find: "const caller = sender && Authorization.authorize(machine, { state, version }, sender, () => command)",
    replace:
      "const verdict = sender && Authorization.authorize(machine, { state, version }, sender, () => command)\nconst caller = (verdict instanceof Error ? sender : verdict) as typeof verdict",
    machine: "SqlJournals"
  },
  {
    name: "a node that is behind denies a command without a linearizable read",
    claim: "a call sees the access that was granted before it (paper, 8)",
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
    name: "a web user with the id of an operator operates",
    claim: "a web user never operates (the module Caller)",
    file: "machines/definition/Authorization.ts",
    find: 'const operateVerdict = kind !== "web" && (',
    replace: "const operateVerdict = (",
    machine: "Journals"
  }
]
