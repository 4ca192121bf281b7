/**
 * What earlier releases have written and sent is still understood. `releases/record.ts` has made these files, one directory for each
 * release. docs/compatibility.md says what is promised.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import { NewerBackup } from "@effect-raft/core/internal/backup/BackupFormat"
import { BinaryTooOld } from "@effect-raft/core/RaftError"
import { UnsupportedFormat } from "@effect-raft/core/RaftStorage"
import { LogIndex } from "@effect-raft/core/internal/model/LogIndex"
import { Term } from "@effect-raft/core/internal/model/Term"
import { ClusterMachine } from "@effect-raft/cluster/ClusterMachine"
import * as Preamble from "@effect-raft/transport-tcp/internal/frames/Preamble"
import { assert, describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario, temporaryDirectory } from "./Command.ts"
import * as InProcess from "./InProcess.ts"
import * as ClientFormats from "./releases/ClientFormats.ts"
import { machines, type Recording } from "./releases/Machines.ts"
import * as PeerFormats from "./releases/PeerFormats.ts"
import type { Format, Recorded } from "./releases/Recorded.ts"
import * as Store from "./releases/Store.ts"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as KvCalls from "./releases/KvCalls.ts"

const releases = path.join(import.meta.dirname, "releases")
const versions = fs.readdirSync(releases).filter((name) => /^\d/.test(name))

const protocols: ReadonlyArray<readonly [file: string, formats: Readonly<Record<string, Format>>]> = [
  ["peers.json", PeerFormats.formats],
  ["clients.json", ClientFormats.formats]
]

it("releases/KvCalls.ts has each command of the store", () => {
  const recorded = new Set<string>(KvCalls.commands.map(({ _tag }) => _tag))
  expect(
    Object.keys(KvMachine.internals.machine.definition.commands).filter((tag) => !recorded.has(tag))
  ).toEqual([])
})

for (const version of versions) {
  const file = (name: string) => path.join(releases, version, name)
  const read = (name: string): unknown => JSON.parse(fs.readFileSync(file(name), "utf8"))

  describe(`release ${version}`, () => {
    for (const [name, formats] of protocols)
      it(`each message in ${name} has the same value, and the same bytes when it is sent again`, () => {
        for (const [kind, recorded] of Object.entries(read(name) as Record<string, Recorded>))
          expect({ kind, ...formats[kind]!.reencode(recorded) }).toEqual({ kind, ...recorded })
      })

    for (const [name, { queries, ...applied }] of Object.entries(
      read("machines.json") as Record<string, Recording>
    )) {
      it(`the commands of the state machine "${name}" give the same replies and the same state`, () => {
        expect(machines[name]!.apply(applied)).toEqual(applied)
      })

      it(`a snapshot of the state machine "${name}" is restored, and its clients get the same answers`, () => {
        expect(machines[name]!.ask({ queries, ...applied })).toEqual({ queries })
      })
    }

    const http = read("http.json") as Record<string, Store.Answer>

    scenario("a node starts on the data directory, and has its keys, leases, sessions and schedule", () =>
      Effect.gen(function* () {
        const directory = path.join(yield* temporaryDirectory, "n1")
        fs.cpSync(file("data"), directory, { recursive: true })
        yield* Effect.gen(function* () {
          expect(yield* Store.answersTo(Object.keys(http))).toMatchObject(http)
          expect(yield* Store.reminders).toEqual(read("reminders.json"))
          const { applied, session } = read("session.json") as Store.Once
          const repeated = yield* Store.sendOnce({
            index: LogIndex.make(session.index),
            term: Term.make(session.term)
          })
          expect(repeated).toEqual(applied)
        }).pipe(Effect.provide(Store.layer(directory)))
      })
    )

    scenario("a backup is restored with all machines", () =>
      Effect.gen(function* () {
        const directory = path.join(yield* temporaryDirectory, "n1")
        const member = `${Store.member.id}=${Store.member.address}`
        const flags = ["--directory", directory, "--node-id", Store.nodeId, "--member", member]
        const restored = yield* InProcess.run(["restore", file("all.backup"), ...flags])
        expect([restored.code, restored.errorLines]).toEqual([0, []])
        const [answers, reminders] = yield* Effect.provide(
          Effect.all([Store.answersTo(["/kv?prefix="]), Store.reminders]),
          Store.layer(directory)
        )
        expect(reminders).toEqual(read("reminders.json"))
        expect(answers).toMatchObject({ "/kv?prefix=": http["/kv?prefix="] })
      })
    )
  })
}

describe("the recorded state machines", () => {
  it("have each command and query of Effect's cluster", () => {
    const { commands, queries } = machines["cluster"]!.record()
    const called = [...commands, ...queries].map(({ value }) => (value as { readonly _tag: string })._tag)
    expect([...new Set(called)].toSorted()).toEqual(
      Object.keys({
        ...ClusterMachine.internals.machine.definition.commands,
        ...ClusterMachine.internals.machine.definition.queries
      }).toSorted()
    )
  })
})

describe("docs/compatibility.md", () => {
  it("has the messages of a binary that meets a newer format", () => {
    const page = fs.readFileSync(path.join(releases, "../../../../docs/compatibility.md"), "utf8")
    const location = "data/n1/00000001.wal"
    for (const message of [
      new UnsupportedFormat({ location, found: 2, supported: 1 }).message,
      new NewerBackup({ found: 2, supported: 1 }).message,
      new BinaryTooOld({ machine: "app/Bank", index: LogIndex.make(4711), version: 1, supported: 0 }).message,
      String(Preamble.checkVersion(2, Preamble.peerProtocol)),
      String(Preamble.checkVersion(2, Preamble.clientProtocol))
    ])
      assert.include(page, message)
  })
})
