/**
 * Runs the shell blocks of the CLI's README, of the guide to locks, and of the tutorial "See Raft work",
 * against real processes of the key-value store. `guide.next()` is a page's next block, and `paste` runs it
 * as a reader would (see Shell.ts).
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario } from "../support/Command.ts"
import * as Shell from "../support/Shell.ts"

scenario("a reader starts the key-value store, writes and reads a key, and runs a script under a lock", () =>
  Effect.gen(function* () {
    const { directory, paste, untilReady } = yield* Shell.open()
    const readme = yield* Shell.page("packages/cli/README.md")

    // `effect-raft up` starts three nodes.
    yield* paste(readme.next())
    yield* Effect.forEach([1, 2, 3], untilReady)

    // The second block writes "hello" at one node, which prints the revision, and reads it at the other two.
    expect((yield* paste(readme.next())).output).toMatch(/^\{"revision":\d+\}hellohello$/)

    // The guide runs the reader's own `deploy.sh` under a lock. Ours prints the fencing token that it gets.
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

    // The first block leaves `effect-raft up` running.
    const up = (yield* paste(guide.next())).started[0]!
    yield* Effect.forEach([1, 2, 3, 4, 5], untilReady)

    // The second block leaves a `curl` running that prints the dashboard's events, and has `up` kill n2.
    const events = (yield* paste(guide.next())).started[0]!
    yield* events.waitForOutput(/^event: frame$/m)
    yield* up.waitForOutput(/^n2 .*SIGKILL/m)
  })
)
