/**
 * A journal for each caller, in memory and in SQL. Every command appends a text and replies with the whole
 * journal, so a reply shows which commands ran before it. A "-" in a text revokes the owner's access, and a
 * "+" grants it again.
 */
import type { Caller } from "@effect-raft/core/Caller"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../../src/SqlMachine.ts"

export const toOwner = ({ id, kind }: Caller): string => `${kind} ${id}`

export const hasAccess = (journal: string): boolean => journal.lastIndexOf("+") >= journal.lastIndexOf("-")

/** The error depends on the state, so a retry that ran the handler again would often succeed. */
export const isDeclined = (journal: string, text: string): boolean =>
  text.includes("?") && journal.length % 2 === 0

export const operatorId = "bob"

const allow = { operate: (_: unknown, { id }: Caller) => id === operatorId }
const success = Schema.String
const write = { payload: { text: Schema.String }, success, error: Schema.Literal("Declined") }
/** These two have no `allow`, so they are for operators. */
const writeFor = { payload: { owner: Schema.String, text: Schema.String }, success }
const readFor = { payload: { owner: Schema.String }, success }

const append = (journals: Readonly<Record<string, string>>, owner: string, text: string) => {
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
          : append(journals, toOwner(caller), text)
    },
    WriteFor: { ...writeFor, apply: (journals, { owner, text }) => append(journals, owner, text) }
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

const select = (sql: SqlMachine.ReadSql, owner: string): string =>
  sql.get<{ journal: string }>`SELECT journal FROM journals WHERE owner = ${owner}`?.journal ?? ""

const upsert = (sql: SqlMachine.Sql, owner: string, text: string) => {
  sql.run`INSERT INTO journals VALUES (${owner}, ${text}) ON CONFLICT DO UPDATE SET journal = journal || ${text}`
  return { success: select(sql, owner) }
}

export class InSql extends SqlMachine.Service<InSql>()("test/Journals", {
  migrations: ["CREATE TABLE journals (owner TEXT PRIMARY KEY, journal TEXT)"],
  allow,
  commands: {
    Write: {
      ...write,
      allow: (sql, _, caller) => hasAccess(select(sql, toOwner(caller))),
      apply: (sql, { text }, { caller }) =>
        isDeclined(select(sql, toOwner(caller)), text)
          ? { error: "Declined" as const }
          : upsert(sql, toOwner(caller), text)
    },
    WriteFor: { ...writeFor, apply: (sql, { owner, text }) => upsert(sql, owner, text) }
  },
  queries: {
    Read: {
      success,
      allow: (sql, _, caller) => hasAccess(select(sql, toOwner(caller))),
      read: (sql, _, { caller }) => select(sql, toOwner(caller))
    },
    ReadFor: { ...readFor, read: (sql, { owner }) => select(sql, owner) }
  }
}) {}
