/** Backups with correct digests whose schedule would break a node only after its start. */
import { assert, it } from "@effect/vitest"
import * as Bytes from "effect/Bytes"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Backup from "../../../src/Backup.ts"
import { encodeItem, makeItem } from "../../../src/internal/machines/schedule/Item.ts"
import { RaftNode } from "../../../src/RaftNode.ts"
import { Orders } from "../../support/Orders.ts"

const { bytes: fire } = Orders.internals.machine.encodeItem("Fire", { name: "a" })
const item = (id: string, payload = fire) =>
  encodeItem(makeItem({ id, name: "Fire", kind: "Command", dueMillis: 0, payload }))

/** Loads the backup of a node, with this schedule. */
const load = (items: ReadonlyArray<Uint8Array>) =>
  Effect.gen(function* () {
    yield* Orders.use((orders) => orders.Cancel({ key: "none" }))
    const { contents, header } = yield* Backup.open((yield* (yield* RaftNode).backup).bytes)
    const schedule = Bytes.concat(items)
    const machines = [{ ...header.snapshot.machines![0]!, scheduleBytes: schedule.byteLength }]
    const snapshot = { ...header.snapshot, machines }
    const bytes = Backup.encode({ ...header, snapshot }, Stream.concat(Stream.make(schedule), contents))
    return yield* Backup.load(yield* Backup.open(bytes), [Orders])
  }).pipe(Effect.provide([Orders.layerMemory, Digest.layerWebCrypto]))

it.effect("a backup with a valid schedule loads", () =>
  Effect.map(load([item("a"), item("b")]), (bytes) => assert.isAbove(bytes, 2 * fire.byteLength))
)

it.effect.each([
  ["a command that cannot be decoded", load([item("a", Uint8Array.of(1, 2))]), "the scheduled item a"],
  ["an id that no entry can name", load([item("éé")]), "a scheduled item is invalid"],
  ["one id twice", load([item("a"), item("a")]), "is invalid"]
] as const)("a backup with %s does not load", ([, loading, expected]) =>
  Effect.map(Effect.flip(loading), ({ message }) => assert.include(message, expected))
)
