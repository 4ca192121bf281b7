/**
 * A small SQL machine (a state machine whose state is a SQLite database), and a cluster of one node that runs
 * it in the test's process, with real files and ports. The tests that back up, import and restore SQL
 * machines use them.
 */
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { run } from "../../../../tests/support/InProcess.ts"
import type * as Serving from "../../../../tests/support/Serving.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"

/** The only migration of {@link Notes}. */
export const schema = "CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL)"

/** A list of texts. `Add` appends one, and `All` returns them in the order of their ids. */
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

/** The address of the node as a member, at which other nodes would reach it. */
export const peerAddressOf = ({ peerPort }: Serving.NodeSpec) => `127.0.0.1:${peerPort}`

/**
 * A Layer that runs n1, the only member of its cluster, with the directory and the ports of `spec`. A test
 * passes another `machine` to start changed code on the same data.
 */
export const layerNode = (spec: Serving.NodeSpec, machine = Notes) =>
  NodeRaft.layer(machine, {
    nodeId: "n1",
    members: { n1: peerAddressOf(spec) },
    directory: spec.directory,
    config: LongTimeouts.soleConfig,
    http: `127.0.0.1:${spec.httpPort}`
  })

/** Runs the CLI in the test's process, and expects the exit code 0. A failure shows the CLI's errors. */
export const runSuccessfully = (...args: Array<string>) =>
  Effect.map(run(args), ({ code, errorLines }) => expect(code, errorLines.join()).toBe(0))
