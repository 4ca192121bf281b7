/**
 * Tests that `Backup.load` checks the _items_ (timers and jobs) in a backup's schedule. A backup can have
 * correct digests and still contain an item that would break a node only after it has started.
 *
 * The tests take the backup of a real node, put hand-made items into it, and encode it again.
 */
import { assert, it } from "@effect/vitest"
import * as Bytes from "effect/Bytes"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Backup from "../../../src/Backup.ts"
import { encodeItem, makeItem } from "../../../src/internal/machines/schedule/Item.ts"
import { RaftNode } from "../../../src/RaftNode.ts"
import { Orders } from "../../support/Orders.ts"

const { bytes: validCommand } = Orders.internals.machine.encodeItem("Fire", { name: "a" })

/** A timer as it is stored in a snapshot. `payload` is the encoded command that it runs. */
const encodeTimer = (id: string, payload = validCommand) =>
  encodeItem(makeItem({ id, name: "Fire", kind: "Command", dueMillis: 0, payload }))

/** Loads a backup whose schedule consists of these encoded items, and returns the size of its contents. */
const loadBackupWith = (items: ReadonlyArray<Uint8Array>) =>
  Effect.gen(function* () {
    // Back up a node that has applied one command, and has an empty schedule.
    yield* Orders.use((orders) => orders.Cancel({ key: "none" }))
    const node = yield* RaftNode
    const backup = yield* node.backup
    const { contents, header } = yield* Backup.open(backup.bytes)

    // Put the schedule in front of the contents, and its size into the header.
    const schedule = Bytes.concat(items)
    const machines = [{ ...header.snapshot.machines![0]!, scheduleBytes: schedule.byteLength }]
    const snapshot = { ...header.snapshot, machines }
    const forged = Backup.encode({ ...header, snapshot }, Stream.concat(Stream.make(schedule), contents))
    return yield* Backup.load(yield* Backup.open(forged), [Orders])
  }).pipe(Effect.provide([Orders.layerMemory, Digest.layerWebCrypto]))

it.effect("a backup with a valid schedule loads", () =>
  Effect.gen(function* () {
    const loadedBytes = yield* loadBackupWith([encodeTimer("a"), encodeTimer("b")])
    assert.isAbove(loadedBytes, 2 * validCommand.byteLength)
  })
)

it.effect.each([
  [
    "a timer whose command cannot be decoded",
    [encodeTimer("a", Uint8Array.of(1, 2))],
    "the scheduled item a"
  ],
  ["an item whose id is not printable ASCII", [encodeTimer("éé")], "a scheduled item is invalid"],
  ["two items with the same id", [encodeTimer("a"), encodeTimer("a")], "is invalid"]
] as const)("a backup with %s does not load", ([, items, expectedMessage]) =>
  Effect.gen(function* () {
    const error = yield* Effect.flip(loadBackupWith(items))
    assert.include(error.message, expectedMessage)
  })
)
