/**
 * Checks, without a node, that today's codecs and state machines agree with each release's recorded messages,
 * commands and snapshots. It also checks that the next release's recording will leave out no command.
 *
 * `Releases.ts` describes the recordings. If a test fails, fix the code, and never the recording.
 */
import * as fs from "node:fs"
import * as path from "node:path"
import { ClusterMachine } from "@effect-raft/workflows/ClusterMachine"
import { describe, expect, it } from "@effect/vitest"
import * as ClientFormats from "./ClientFormats.ts"
import * as LargeState from "./LargeState.ts"
import { recorders, type Recording } from "./Machines.ts"
import * as PeerFormats from "./PeerFormats.ts"
import type { Format, Recorded } from "./Recorded.ts"
import { readJson, recordingsRoot, versions } from "./Releases.ts"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as KvCalls from "./KvCalls.ts"

/** Each file of recorded messages, with today's codecs for them. */
const protocols: Record<string, Readonly<Record<string, Format>>> = {
  "peers.json": PeerFormats.formats,
  "clients.json": ClientFormats.formats
}

describe("the calls that the next release will record", () => {
  it("include every command of the key-value store", () => {
    const called = new Set<string>(KvCalls.commands.map(({ _tag }) => _tag))
    const defined = Object.keys(KvMachine.internals.machine.definition.commands)
    expect(defined.filter((tag) => !called.has(tag))).toEqual([])
  })

  it("include every command and query of the state machine for Effect's cluster", () => {
    const { commands, queries } = recorders["cluster"]!.record()
    const called = [...commands, ...queries].map(({ value }) => (value as { readonly _tag: string })._tag)
    const { definition } = ClusterMachine.internals.machine
    const defined = Object.keys({ ...definition.commands, ...definition.queries })
    expect([...new Set(called)].toSorted()).toEqual(defined.toSorted())
  })
})

for (const version of versions) {
  const file = (name: string) => path.join(recordingsRoot, version, name)
  const read = (name: string): unknown => readJson(version, name)

  describe(`the messages and state machines of release ${version}`, () => {
    for (const [name, formats] of Object.entries(protocols))
      it(`each message in ${name} decodes to the recorded value, and encodes to the recorded bytes`, () => {
        // `kind` is on both sides so that a failure names the message.
        for (const [kind, recorded] of Object.entries(read(name) as Record<string, Recorded>))
          expect({ kind, ...formats[kind]!.reencode(recorded) }).toEqual({ kind, ...recorded })
      })

    // `apply` and `ask` repeat the recorded calls with today's code, and return what they would record now.
    const machineRecordings = read("machines.json") as Record<string, Recording>
    for (const [name, { queries, ...applied }] of Object.entries(machineRecordings)) {
      it(`the commands of the state machine "${name}" give the same replies and the same state`, () => {
        expect(recorders[name]!.apply(applied)).toEqual(applied)
      })

      it(`a snapshot of the state machine "${name}" is restored, and its clients get the same answers`, () => {
        expect(recorders[name]!.ask({ queries, ...applied })).toEqual({ queries })
      })
    }

    it("a large state is decoded from its frames, and has the same digest", () => {
      const state = LargeState.decode(fs.readFileSync(file("large-state.gz")))
      expect(LargeState.isEqual(state, LargeState.state)).toBe(true)
      expect({ digest: LargeState.computeDigest(state) }).toEqual(read("large-state.json"))
    })
  })
}
