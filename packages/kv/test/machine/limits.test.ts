/**
 * Tests that each command of the key-value store respects its two limits: the _quota_ on the total size of
 * the store, and the size limit of a single value.
 *
 * Each handler must enforce these itself, so a new command could forget them. Therefore the first test fails
 * until the command has an example in `cases`. The commands are applied to the state machine without a node.
 */
import { assert, describe, it } from "@effect/vitest"
import { defaultMaxValueBytes } from "../../src/Kv.ts"
import type { KvCommand } from "../../src/KvMachine.ts"
import * as Fixture from "../../../../tests/support/fixtures/KvFixture.ts"
import { metaAt } from "../../../../tests/support/fixtures/Meta.ts"

const key = "a"
const lease = 1n
const value = new Uint8Array(1000)

/**
 * One example of each command. It must succeed in the store that `run` prepares by default. If the command
 * can write a value, its example must make the value of `key` longer.
 */
const cases: ReadonlyArray<KvCommand> = [
  { _tag: "Put", key, value },
  { _tag: "Txn", if: [], then: [{ _tag: "Put", key, value, lease, previous: false }], else: [] },
  { _tag: "Delete", key },
  { _tag: "Compact", revision: 1 },
  { _tag: "SetQuota", bytes: 1 },
  { _tag: "AuthChange", change: { _tag: "AddRole", role: "tasks" } },
  { _tag: "LeaseGrant", ttlMillis: 1000 },
  { _tag: "LeaseKeepAlive", lease },
  { _tag: "LeaseKeepAliveAll", leases: [lease] },
  { _tag: "LeaseGet", lease },
  { _tag: "LeaseRevoke", lease },
  { _tag: "LeaseExpire" }
]

/**
 * Applies a command to a new store that has `lease`, and a value of `storedBytes` under `storedKey`. With
 * `isFull`, the quota is exactly what the store already uses.
 *
 * Returns the tag of the reply ("Done" for a success), whether the store now uses more bytes, and the
 * resulting size of the value of `key`.
 */
const run = (command: KvCommand, { isFull = false, storedKey = key, storedBytes = 0 } = {}) => {
  const { apply, view } = Fixture.make()
  apply({ _tag: "LeaseGrant", ttlMillis: 1000, id: lease }, metaAt(1))
  apply({ _tag: "Put", key: storedKey, value: new Uint8Array(storedBytes) }, metaAt(2))
  const bytesBefore = view().usage().bytes
  if (isFull) apply({ _tag: "SetQuota", bytes: bytesBefore }, metaAt(3))
  const reply = apply(command, metaAt(4))._tag
  return {
    reply,
    hasGrown: view().usage().bytes > bytesBefore,
    valueBytes: view().get(key)?.value.byteLength ?? 0
  }
}

it("each command of the store has a case", () => {
  for (const tag of Object.keys(Fixture.machine.definition.commands))
    assert(
      cases.some(({ _tag }) => _tag === tag),
      `Add ${tag} to \`cases\` in this file, to check that it respects the quota and the size limit`
    )
})

describe.each(cases)("$_tag", (command) => {
  it("succeeds in a store that has space, and uses more space only by writing to `key`", () => {
    const { hasGrown, reply, valueBytes } = run(command)
    assert.strictEqual(reply, "Done", "The case must succeed in a store that has space")
    assert(!hasGrown || valueBytes > 0, "The case must write to `key`")
  })

  it.each([
    ["does not exist", { storedKey: "other" }],
    ["has an empty value", {}],
    ["has a value of the same size", { storedBytes: value.byteLength }]
  ])(
    "if the key %s, a full store refuses the command only if it needs space, and does not grow",
    (_, stored) => {
      const withSpace = run(command, stored)
      const expectedReply = withSpace.hasGrown ? "QuotaExceeded" : withSpace.reply
      assert.include(
        run(command, { ...stored, isFull: true }),
        { reply: expectedReply, hasGrown: false },
        "Before writing, pass the whole new value to `store.hasCapacityFor`, as `KeyCommand.put` does"
      )
    }
  )

  it("does not grow a value beyond the size limit", () => {
    const { valueBytes } = run(command, { storedBytes: defaultMaxValueBytes })
    assert.isAtMost(valueBytes, defaultMaxValueBytes, "Return `ValueTooLarge` instead of writing this value")
  })
})
