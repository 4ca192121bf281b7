/** The shell blocks of the pages about the store, and of the first page about Raft. */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario } from "../support/Command.ts"
import * as Shell from "../support/Shell.ts"

scenario("a reader starts the store, and uses its keys and locks", () =>
  Effect.gen(function* () {
    const { directory, paste, untilReady } = yield* Shell.open()
    const readme = yield* Shell.page("packages/cli/README.md")
    yield* paste(readme.next())
    yield* Effect.forEach([1, 2, 3], untilReady)
    expect((yield* paste(readme.next())).output).toMatch(/^\{"revision":\d+\}hellohello$/)

    const script = "#!/bin/sh\necho token $EFFECT_RAFT_FENCING_TOKEN\n"
    NodeFs.writeFileSync(NodePath.join(directory, "deploy.sh"), script, { mode: 0o755 })
    const locks = yield* Shell.page("docs/guides/store/locks.md")
    expect((yield* paste(locks.next())).output).toMatch(/^token \d+$/m)
  })
)

scenario("a reader starts five nodes, follows the dashboard's events and kills a node", () =>
  Effect.gen(function* () {
    const { paste, untilReady } = yield* Shell.open()
    const guide = yield* Shell.page("docs/tutorials/see-raft-work.md")
    const up = (yield* paste(guide.next())).started[0]!
    yield* Effect.forEach([1, 2, 3, 4, 5], untilReady)
    const events = (yield* paste(guide.next())).started[0]!
    yield* events.waitForOutput(/^event: frame$/m)
    yield* up.waitForOutput(/^n2 .*SIGKILL/m)
  })
)
