/** The shell blocks of the guides that use etcdctl. */
import { writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario, until } from "../Command.ts"
import * as Shell from "../Shell.ts"
import * as Programs from "./Programs.ts"

const open = Effect.suspend(() => Shell.open([], [dirname(Programs.find("etcdctl"))]))

scenario("a reader tries etcdctl on `up`, and gets the output in the comments", () =>
  Effect.gen(function* () {
    const { paste, untilReady } = yield* open
    const guide = yield* Shell.page("docs/guides/etcd.md")
    yield* paste(guide.next())
    yield* Effect.forEach([1, 2, 3], untilReady)
    const block = guide.next()
    const shown = block.match(/(?<= # ).*/g)!.flatMap((comment) => comment.split(", "))
    expect((yield* paste(block)).output).toMatch(new RegExp([...shown, btoa("hello")].join("[^]*")))
  })
)

scenario("a reader adds users, and resets root's password", () =>
  Effect.gen(function* () {
    const { directory, paste, untilReady } = yield* open
    const guide = yield* Shell.page("docs/guides/auth.md")
    const flags = `${Shell.singleNode} --etcd 127.0.0.1:7301`
    const { started } = yield* paste(`effect-raft serve ${flags}`)
    yield* untilReady(1)
    yield* paste("curl -X PUT -d teashop 127.0.0.1:7101/kv/shop/name")
    // etcdctl asks twice for each of two passwords, and curl once.
    const typed = "PASSWORD\n".repeat(5)
    const { output } = yield* paste(`export ETCDCTL_ENDPOINTS=127.0.0.1:7301\n${guide.next()}`, typed)
    expect(output).toMatch(/Authentication Enabled\nteashopteashop$/)

    yield* Shell.kill(started)
    writeFileSync(join(directory, "new-password.txt"), "new\n")
    const node = (yield* paste(guide.next().replace("...", flags))).started[0]!
    yield* until(Effect.sync(() => node.stderr().includes("The password of root is set")))
    expect((yield* paste("curl -u root:new 127.0.0.1:7101/kv/shop/name")).output).toBe("teashop")
  })
)
