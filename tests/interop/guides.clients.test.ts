/** The shell blocks of the guides that use etcdctl. */
import { writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario, until } from "../support/Command.ts"
import * as Shell from "../support/Shell.ts"
import * as Programs from "./Programs.ts"

const open = Effect.suspend(() => Shell.open([], [dirname(Programs.find("etcdctl"))]))

const tryOnUp = Effect.fnUntraced(function* (nextBlock: () => string) {
  const { paste, untilReady } = yield* open
  yield* paste(nextBlock())
  yield* Effect.forEach([1, 2, 3], untilReady)
  const shown = ["OK", "greeting", "hello", "n1", "n2", "n3", "locked", "hello", btoa("hello")]
  expect((yield* paste(nextBlock())).output).toMatch(new RegExp(shown.join("[^]*")))
}, Effect.scoped)

const manageUsers = Effect.fnUntraced(function* (nextBlock: () => string) {
  const { directory, paste, untilReady } = yield* open
  const flags = `${Shell.singleNode} --etcd 127.0.0.1:7301`
  const { started } = yield* paste(`effect-raft serve ${flags}`)
  yield* untilReady(1)
  yield* paste("curl -X PUT -d teashop 127.0.0.1:7101/kv/shop/name")
  // etcdctl asks twice for each of two passwords, and curl once.
  const typed = "PASSWORD\n".repeat(5)
  const endpoints = "export ETCDCTL_ENDPOINTS=127.0.0.1:7301\n"
  const { output } = yield* paste(endpoints + nextBlock(), typed)
  expect(output).toMatch(/Authentication Enabled\nteashopteashop$/)

  // The member list is refused without a login, which is why the guide avoids `--cluster`.
  const anonymous = yield* paste(`${endpoints}etcdctl member list 2>&1 || true`)
  expect(anonymous.output).toContain("user name is empty")
  const checked = yield* paste(`${endpoints}exec 2>&1\n${nextBlock()}`)
  expect(checked.output).toMatch(/^(127\.0\.0\.1:\d+) is healthy.*\n\1, \w+, 3\.5\./m)

  yield* Shell.kill(started)
  writeFileSync(join(directory, "new-password.txt"), "new\n")
  const node = (yield* paste(nextBlock().replace("...", flags))).started[0]!
  yield* until(Effect.sync(() => node.stderr().includes("The root password has been set")))
  expect((yield* paste("curl -u root:new 127.0.0.1:7101/kv/shop/name")).output).toBe("teashop")
}, Effect.scoped)

scenario("a reader tries etcdctl on `up`, adds users, checks the health, and resets root's password", () =>
  Effect.gen(function* () {
    const guide = yield* Shell.page("docs/guides/store/etcd-api.md")
    yield* tryOnUp(guide.next)
    yield* manageUsers(guide.next)
  })
)
