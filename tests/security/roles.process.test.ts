/** Checks `roles/Table.ts` against a real node. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Record from "effect/Record"
import type { EtcdClient } from "@effect-raft/etcd/EtcdClient"
import { scenario } from "../support/Command.ts"
import { connectEtcd, connectStore, type Entries, startNode } from "./roles/Entries.ts"
import * as Requests from "./roles/Requests.ts"
import { type Row, table } from "./roles/Table.ts"
import { bytes, publicKeys, setUp } from "./roles/Users.ts"

const ranks = ["anyone", "reader", "writer", "operator"] as const

const unknownLease = 99n

const listRows = (entries: Record<keyof typeof table, Entries>) =>
  Record.keys(table).flatMap((api) =>
    Object.entries<Row>(table[api]).map(([name, [role, users]]) => ({
      name: `${api} ${name}`,
      role,
      users,
      send: entries[api][name]!
    }))
  )

/** A page such as `/docs` may quote any error, so only the beginning of an answer counts. */
const expectAnswers = (name: string, answers: ReadonlyArray<string>, refusal: RegExp, isAllowed: boolean) => {
  expect(answers, `${name} needs a sample request`).not.toEqual([])
  for (const answer of answers.map((text) => text.slice(0, 500))) {
    expect.soft(answer, `${name} did not get as far as the check`).not.toMatch(/^(405|415) |NoSuchPath/)
    expect.soft(refusal.test(answer), `${name}: ${answer}`).toBe(!isAllowed)
  }
}

const readState = ({ call }: EtcdClient) =>
  Effect.all([
    call("Range", { key: bytes("\0"), range_end: bytes("\0") }),
    call("LeaseLeases", {}),
    call("MemberList", {}),
    call("AuthStatus", {})
  ])

scenario("the table has exactly the entries that the code has", () =>
  Effect.gen(function* () {
    const { entriesFor, issue } = yield* startNode
    const toNames = Record.map((entries: object) => Object.keys(entries).toSorted())
    expect(toNames(yield* entriesFor(issue("rita", "reader"), unknownLease))).toEqual(toNames(table))
  })
)

for (const [rank, role] of ranks.entries())
  scenario(`a certificate is accepted exactly where the table says: ${role}`, () =>
    Effect.gen(function* () {
      const { entriesFor, issue, place } = yield* startNode
      const asOperator = yield* connectEtcd(place, issue("olga", "operator"))
      // `Observe` waits until the election `k` has a leader.
      for (const key of ["k", "k/leader"]) yield* asOperator.call("Put", { key: bytes(key) })
      const before = yield* readState(asOperator)
      // The samples enable users for a moment, and only the certificate's role is to decide here.
      const client = issue("root", role === "anyone" ? undefined : role)
      const refusal = /^403 |has no role|needs the role|permission denied/
      for (const row of listRows(yield* entriesFor(client, unknownLease)))
        expectAnswers(row.name, yield* row.send, refusal, rank >= ranks.indexOf(row.role))
      if (rank < ranks.indexOf("writer")) expect(yield* readState(asOperator)).toEqual(before)
    })
  )

scenario("a user who may read one prefix reads nothing else and writes nothing, at any entry", () =>
  Effect.gen(function* () {
    const { entriesFor, issue, place } = yield* startNode
    // The role of her certificate must not be what stops her.
    const [ann, root] = [issue("ann", "operator"), issue("root", "operator")]
    const asRoot = yield* connectEtcd(place, root)
    const lease = yield* setUp(asRoot)
    const before = yield* readState(asRoot)

    const refusal = /^403 |Access denied|permission denied|authentication failed/
    for (const { name, send, users } of listRows(yield* entriesFor(ann, lease))) {
      const answers = yield* send
      expect(answers.join(), name).not.toMatch(/classified|Y2xhc3NpZmllZA/)
      if (users !== undefined) expectAnswers(name, answers, refusal, users === "open")
    }
    const inSession = yield* connectStore(place, ann, true)
    expect((yield* Effect.flip(inSession.Delete({ key: "none" }))).message).toContain("may not write any key")
    expect(yield* (yield* connectStore(place, root, true)).Delete({ key: "none" })).toBe(false)
    expect(yield* readState(asRoot)).toEqual(before)

    const ask = Requests.makeHttp(place.httpPort, ann)
    expect((yield* ask({ method: "GET", path: "/kv?prefix=public/&values=text" })).text).toContain("hello")
    expect((yield* (yield* connectEtcd(place, ann)).call("Range", publicKeys)).count).toBe(1)
    expect((yield* inSession.Get({ key: "public/a" }))?.key).toBe("public/a")
  })
)
