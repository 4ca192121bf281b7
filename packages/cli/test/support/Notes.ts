/** A SQL machine on one node with real files. */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { run } from "../../../../tests/support/InProcess.ts"
import type * as Serving from "../../../../tests/support/Serving.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"

export const schema = "CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL)"

export class Notes extends SqlMachine.Service<Notes>()("test/Notes", {
  migrations: [schema],
  commands: {
    Add: {
      payload: { text: Schema.String },
      success: Schema.Int,
      apply: (sql, { text }) => ({ success: sql.run`INSERT INTO notes (text) VALUES (${text})` })
    }
  },
  queries: {
    All: {
      success: Schema.Array(Schema.String),
      read: (sql) => sql.all<{ text: string }>`SELECT text FROM notes ORDER BY id`.map(({ text }) => text)
    }
  }
}) {}

export const addressOf = ({ peerPort }: Serving.NodeSpec) => `127.0.0.1:${peerPort}`

export const nodeAt = (place: Serving.NodeSpec, machine = Notes) =>
  NodeRaft.layer(machine, {
    nodeId: "n1",
    members: { n1: addressOf(place) },
    directory: place.directory,
    config: LongTimeouts.soleConfig,
    http: `127.0.0.1:${place.httpPort}`
  })

export const expectDone = (...args: Array<string>) =>
  Effect.map(run(args), ({ code, errorLines }) => expect(code, errorLines.join()).toBe(0))
