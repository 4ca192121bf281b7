/** The example of docs/guides/machines/recipes.md, which stands in this file word for word. */
// guide: machine
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"

const ttlMillis = 10_000

class Owner extends StateMachine.Service<Owner>()("app/Owner", {
  state: Schema.NullOr(Schema.Struct({ client: Schema.String, renewedMillis: Schema.Finite })),
  initial: null,
  commands: {
    /** A client wants to be or to remain the owner. Returns the owner after the command. */
    Claim: {
      payload: { client: Schema.String },
      success: Schema.String,
      // Under overload it does not wait behind the other commands, so that the owner keeps its lease.
      renewsLease: true,
      apply: (owner, { client }, meta) => {
        const isOwned = owner !== null && !StateMachine.hasLeaseEnded({ ...owner, ttlMillis }, meta)
        if (isOwned && owner.client !== client) return { state: owner, success: owner.client }
        return { state: { client, renewedMillis: meta.uptimeMillis }, success: client }
      }
    }
  }
}) {}
// guide: end

import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { readFileSync } from "node:fs"

it.effect("an owner that does not renew its lease is replaced after its duration", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Owner, { size: 3, seed: "guide" })
    yield* cluster.awaitLeader()
    const owners = [
      yield* cluster.client(Owner).Claim({ client: "a" }),
      yield* cluster.client(Owner).Claim({ client: "b" })
    ]
    yield* cluster.advance("9 seconds")
    owners.push(yield* cluster.client(Owner).Claim({ client: "b" }))
    yield* cluster.advance("1 second")
    owners.push(yield* cluster.client(Owner).Claim({ client: "b" }))
    assert.deepStrictEqual(owners, ["a", "a", "a", "b"])
  })
)

it("the guide shows this file", () => {
  const file = readFileSync(new URL(import.meta.url), "utf8")
  const guide = readFileSync(new URL("../../docs/guides/machines/recipes.md", import.meta.url), "utf8")
  const [, code] = /^\/\/ guide: machine\n([^]*?)\/\/ guide: end/m.exec(file)!
  assert.include(guide, `\`\`\`ts\n${code}\`\`\``)
})
