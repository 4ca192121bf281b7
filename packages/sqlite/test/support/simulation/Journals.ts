/**
 * A state machine for testing `allow` rules and idempotency keys, which `JournalRuns.ts` simulates. It exists
 * twice with the same behaviour: `InMemory` and `InSql`.
 *
 * Each caller owns a _journal_, which is a string. A command appends a text and replies with the whole
 * journal, so a reply shows which commands ran before it. Owners use `Write` and `Read` on their own
 * journals. Operators use `WriteFor` and `ReadFor` on any journal.
 *
 * Three characters in a text have a meaning:
 *
 * - "-" revokes the owner's access to the journal.
 * - "+" grants it again.
 * - "?" lets `Write` fail with "Declined", depending on the journal.
 */
import type { Caller } from "@effect-raft/core/Caller"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../../src/SqlMachine.ts"

/** The name under which a caller's journal is stored. Callers of different kinds may have the same id. */
export const toOwner = ({ id, kind }: Caller): string => `${kind} ${id}`

/** An owner has access unless the journal has a "-" with no "+" after it. */
export const hasAccess = (journal: string): boolean => journal.lastIndexOf("+") >= journal.lastIndexOf("-")

/**
 * Whether `Write` fails. That depends on the journal's length, so a retry that wrongly ran the handler again
 * would often succeed, and be noticed.
 */
export const isDeclined = (journal: string, text: string): boolean =>
  text.includes("?") && journal.length % 2 === 0

export const operatorId = "bob"

/** The rule for who is an operator. */
const allow = { operate: (_: unknown, { id }: Caller) => id === operatorId }

// The signatures that both state machines share.
const success = Schema.String
const write = { payload: { text: Schema.String }, success, error: Schema.Literal("Declined") }
// `WriteFor` and `ReadFor` get no `allow` rule, so only operators may call them.
const writeFor = { payload: { owner: Schema.String, text: Schema.String }, success }
const readFor = { payload: { owner: Schema.String }, success }

const appendInMemory = (journals: Readonly<Record<string, string>>, owner: string, text: string) => {
  const journal = (journals[owner] ?? "") + text
  return { state: { ...journals, [owner]: journal }, success: journal }
}

export class InMemory extends StateMachine.Service<InMemory>()("test/Journals", {
  state: Schema.Record(Schema.String, Schema.String),
  initial: {},
  allow,
  commands: {
    Write: {
      ...write,
      allow: (journals, _, caller) => hasAccess(journals[toOwner(caller)] ?? ""),
      apply: (journals, { text }, { caller }) =>
        isDeclined(journals[toOwner(caller)] ?? "", text)
          ? { error: "Declined" as const }
          : appendInMemory(journals, toOwner(caller), text)
    },
    WriteFor: { ...writeFor, apply: (journals, { owner, text }) => appendInMemory(journals, owner, text) }
  },
  queries: {
    Read: {
      success,
      allow: (journals, _, caller) => hasAccess(journals[toOwner(caller)] ?? ""),
      read: (journals, _, { caller }) => journals[toOwner(caller)] ?? ""
    },
    ReadFor: { ...readFor, read: (journals, { owner }) => journals[owner] ?? "" }
  }
}) {}

const readJournal = (sql: SqlMachine.ReadSql, owner: string): string =>
  sql.get<{ journal: string }>`SELECT journal FROM journals WHERE owner = ${owner}`?.journal ?? ""

const appendInSql = (sql: SqlMachine.Sql, owner: string, text: string) => {
  sql.run`INSERT INTO journals VALUES (${owner}, ${text}) ON CONFLICT DO UPDATE SET journal = journal || ${text}`
  return { success: readJournal(sql, owner) }
}

export class InSql extends SqlMachine.Service<InSql>()("test/Journals", {
  migrations: ["CREATE TABLE journals (owner TEXT PRIMARY KEY, journal TEXT)"],
  allow,
  commands: {
    Write: {
      ...write,
      allow: (sql, _, caller) => hasAccess(readJournal(sql, toOwner(caller))),
      apply: (sql, { text }, { caller }) =>
        isDeclined(readJournal(sql, toOwner(caller)), text)
          ? { error: "Declined" as const }
          : appendInSql(sql, toOwner(caller), text)
    },
    WriteFor: { ...writeFor, apply: (sql, { owner, text }) => appendInSql(sql, owner, text) }
  },
  queries: {
    Read: {
      success,
      allow: (sql, _, caller) => hasAccess(readJournal(sql, toOwner(caller))),
      read: (sql, _, { caller }) => readJournal(sql, toOwner(caller))
    },
    ReadFor: { ...readFor, read: (sql, { owner }) => readJournal(sql, owner) }
  }
}) {}
