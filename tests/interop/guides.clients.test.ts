/**
 * Runs the shell blocks of docs/guides/store/etcd-api.md in their order, with real etcdctl and real nodes, as
 * if a reader had pasted them into a terminal. `Shell.ts` provides that terminal, and replaces the guide's
 * ports with free ones.
 *
 * It is one test, because `Shell.page` hands out the blocks in order, and fails the test if any is left over.
 */
import { writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario, until } from "../support/Command.ts"
import * as Shell from "../support/Shell.ts"
import * as Programs from "./Programs.ts"

/** A terminal in a new directory, with etcdctl on its PATH. */
const openTerminal = Effect.suspend(() => Shell.open([], [dirname(Programs.find("etcdctl"))]))

/** Follows the section "Try it with etcdctl". */
const tryEtcdctl = Effect.fnUntraced(function* (nextBlock: () => string) {
  const { paste, untilReady } = yield* openTerminal
  // The first block starts three nodes with `effect-raft up`.
  yield* paste(nextBlock())
  yield* Effect.forEach([1, 2, 3], untilReady)

  // The second block must print these texts in this order, with anything between them.
  const expectedTexts = [
    "OK", // etcdctl put
    ...["greeting", "hello"], // etcdctl get
    ...["n1", "n2", "n3"], // etcdctl member list
    "locked", // etcdctl lock
    "hello", // effect-raft get
    btoa("hello") // curl, which gets the value in base64
  ]
  const { output } = yield* paste(nextBlock())
  expect(output).toMatch(new RegExp(expectedTexts.join("[^]*")))
}, Effect.scoped)

/** Follows the section "Users and roles". */
const manageUsers = Effect.fnUntraced(function* (nextBlock: () => string) {
  const { directory, paste, untilReady } = yield* openTerminal

  // The guide assumes a running cluster with the key `shop/name`.
  const flags = `${Shell.singleNodeFlags} --etcd 127.0.0.1:7301`
  const { started } = yield* paste(`effect-raft serve ${flags}`)
  yield* untilReady(1)
  yield* paste("curl -X PUT -d teashop 127.0.0.1:7101/kv/shop/name")

  // The first block adds two users and enables authentication. Then it reads the key twice as one of them.
  // etcdctl asks twice for each of the two passwords, and curl asks once.
  const typedPasswords = "PASSWORD\n".repeat(5)
  const exportEndpoints = "export ETCDCTL_ENDPOINTS=127.0.0.1:7301\n"
  const { output } = yield* paste(exportEndpoints + nextBlock(), typedPasswords)
  expect(output).toMatch(/Authentication Enabled\nteashopteashop$/)

  // The member list is refused without a login, which is why the guide avoids `--cluster`.
  const anonymous = yield* paste(`${exportEndpoints}etcdctl member list 2>&1 || true`)
  expect(anonymous.output).toContain("user name is empty")

  // The second block checks the health and the status. `exec 2>&1` adds its standard error to the output. The
  // line with the status must have the same address, a member id, and etcd's version.
  const health = yield* paste(`${exportEndpoints}exec 2>&1\n${nextBlock()}`)
  expect(health.output).toMatch(/^(127\.0\.0\.1:\d+) is healthy.*\n\1, \w+, 3\.5\./m)

  // The third block restarts the node to reset root's password. Its `...` stands for the node's usual flags.
  yield* Shell.kill(started)
  writeFileSync(join(directory, "new-password.txt"), "new\n")
  const restart = yield* paste(nextBlock().replace("...", flags))
  const node = restart.started[0]!
  yield* until(Effect.sync(() => node.stderr().includes("The root password has been set")))
  const readAsRoot = yield* paste("curl -u root:new 127.0.0.1:7101/kv/shop/name")
  expect(readAsRoot.output).toBe("teashop")
}, Effect.scoped)

scenario(
  "a reader of the etcd guide can try etcdctl, add users, check the health, and reset root's password",
  () =>
    Effect.gen(function* () {
      const guide = yield* Shell.page("docs/guides/store/etcd-api.md")
      yield* tryEtcdctl(guide.next)
      yield* manageUsers(guide.next)
    })
)
