/** Each handler must enforce the store's limits itself, so every command has a case here. */
import { assert, describe, it } from "@effect/vitest"
import { defaultMaxValueBytes } from "../../src/Kv.ts"
import type { KvCommand } from "../../src/KvMachine.ts"
import * as Fixture from "../../../../tests/support/fixtures/KvFixture.ts"
import { metaAt } from "../../../../tests/support/fixtures/Meta.ts"

const key = "a"
const lease = 1n
const value = new Uint8Array(1000)

/** Each command must succeed. If it can write, it must make the value of `key` longer. */
const cases: ReadonlyArray<KvCommand> = [
  { _tag: "Put", key, value },
  { _tag: "Txn", if: [], then: [{ _tag: "Put", key, value, lease, previous: false }], else: [] },
  { _tag: "Delete", key },
  { _tag: "Compact", revision: 1 },
  { _tag: "SetQuota", bytes: 1 },
  { _tag: "AuthChange", change: { _tag: "AddRole", role: "tasks" } },
  { _tag: "LeaseGrant", ttlMillis: 1000 },
  { _tag: "LeaseKeepAlive", lease },
  { _tag: "LeaseGet", lease },
  { _tag: "LeaseRevoke", lease },
  { _tag: "LeaseExpire" }
]

/** Applies a command to a store that has `lease`, and a value of `valueBytes` under `storedKey`. */
const run = (command: KvCommand, { isFull = false, storedKey = key, valueBytes = 0 } = {}) => {
  const { apply, view } = Fixture.make()
  apply({ _tag: "LeaseGrant", ttlMillis: 1000, id: lease }, metaAt(1))
  apply({ _tag: "Put", key: storedKey, value: new Uint8Array(valueBytes) }, metaAt(2))
  const { bytes } = view().usage()
  if (isFull) apply({ _tag: "SetQuota", bytes }, metaAt(3))
  const reply = apply(command, metaAt(4))._tag
  return { reply, hasGrown: view().usage().bytes > bytes, valueBytes: view().get(key)?.value.byteLength ?? 0 }
}

it("each command of the store has a case", () => {
  for (const tag of Object.keys(Fixture.machine.definition.commands))
    assert(
      cases.some(({ _tag }) => _tag === tag),
      `Add ${tag} to \`cases\` in this file, to check that it respects the quota and the size limit`
    )
})

describe.each(cases)("$_tag", (command) => {
  it("has a case that the other tests can use", () => {
    const { hasGrown, reply, valueBytes } = run(command)
    assert.strictEqual(reply, "Done", "The case must succeed in a store that has space")
    assert(!hasGrown || valueBytes > 0, "The case must write to `key`")
  })

  it.each([
    ["a new key", { storedKey: "other" }],
    ["an empty value", {}],
    ["a value as long as its own", { valueBytes: value.byteLength }]
  ])("for %s, is refused by a full store only if it needs space, and then writes nothing", (_, stored) => {
    const { hasGrown, reply } = run(command, stored)
    assert.include(
      run(command, { ...stored, isFull: true }),
      { reply: hasGrown ? "QuotaExceeded" : reply, hasGrown: false },
      "Before writing, pass the whole new value to `store.hasCapacityFor`, as `KeyCommand.put` does"
    )
  })

  it("does not grow a value beyond the size limit", () => {
    const { valueBytes } = run(command, { valueBytes: defaultMaxValueBytes })
    assert.isAtMost(valueBytes, defaultMaxValueBytes, "Return `ValueTooLarge` instead of writing this value")
  })
})
