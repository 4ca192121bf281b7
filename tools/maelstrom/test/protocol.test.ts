/** The lines that one Maelstrom node answers, and invalid input that does not stop the node. */
import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { maxLineLength } from "../src/MaelstromNode.ts"
import * as InMemory from "./fixtures/InMemory.ts"

const started = Effect.gen(function* () {
  const node = yield* InMemory.start(InMemory.hasty)
  expect(yield* node.ask(InMemory.initAlone)).toMatchObject({ type: "init_ok" })
  return node
})

const read = (key: unknown) => ({ type: "read", key })
const write = (key: unknown, value: unknown) => ({ type: "write", key, value })
const cas = (key: unknown, from: unknown, to: unknown) => ({ type: "cas", key, from, to })
const error = (code: number) => ({ type: "error", code })

describe("lin-kv", () => {
  it.live("reads the value that was written, and answers error 20 for a missing key", () =>
    Effect.gen(function* () {
      const { ask } = yield* started
      expect(yield* ask(read(1))).toMatchObject(error(20))
      expect(yield* ask(write(1, 4))).toMatchObject({ type: "write_ok" })
      expect(yield* ask(read(1))).toMatchObject({ type: "read_ok", value: 4 })
      expect(yield* ask(read("1"))).toMatchObject(error(20))
    })
  )

  it.live("compare-and-set compares values, not revisions", () =>
    Effect.gen(function* () {
      const { ask } = yield* started
      expect(yield* ask(cas("k", 1, 2))).toMatchObject(error(20))
      yield* ask(write("k", 1))
      yield* ask(write("k", 1))
      expect(yield* ask(cas("k", 3, 2))).toMatchObject(error(22))
      expect(yield* ask(cas("k", "1", 2))).toMatchObject(error(22))
      expect(yield* ask(cas("k", 1, 2))).toMatchObject({ type: "cas_ok" })
      expect(yield* ask(read("k"))).toMatchObject({ type: "read_ok", value: 2 })
    })
  )

  it.live("compare-and-set creates a missing key if create_if_not_exists is set", () =>
    Effect.gen(function* () {
      const { ask } = yield* started
      const create = { ...cas("k", 1, 2), create_if_not_exists: true }
      expect(yield* ask(create)).toMatchObject({ type: "cas_ok" })
      expect(yield* ask(create)).toMatchObject(error(22))
      expect(yield* ask(read("k"))).toMatchObject({ type: "read_ok", value: 2 })
    })
  )

  it.live("any JSON is a key or a value, and the order of object members does not matter", () =>
    Effect.gen(function* () {
      const { ask } = yield* started
      const value: unknown = JSON.parse('{"b":[1,null,{"y":"\\ud800","x":"é"}],"a":{"__proto__":1}}')
      for (const key of [null, false, [1, 2], { b: 1, a: 2 }, "", 1.5]) {
        yield* ask(write(key, value))
        expect(yield* ask(read(key))).toMatchObject({ type: "read_ok", value })
      }
      yield* ask(write("k", { b: 1, a: 2 }))
      expect(yield* ask(cas("k", { a: 2, b: 1 }, null))).toMatchObject({ type: "cas_ok" })
      expect(yield* ask(read("k"))).toMatchObject({ type: "read_ok", value: null })
      expect(yield* ask(read({ a: 2, b: 1 }))).toMatchObject({ type: "read_ok", value })
    })
  )
})

describe("definite errors: the operation did not take place", () => {
  it.live("a request before init", () =>
    Effect.gen(function* () {
      const { ask } = yield* InMemory.start(InMemory.hasty)
      expect(yield* ask(write(1, 2))).toMatchObject(error(11))
    })
  )

  it.live("a second init with other names", () =>
    Effect.gen(function* () {
      const { ask } = yield* started
      expect(yield* ask(InMemory.initAlone)).toMatchObject({ type: "init_ok" })
      expect(yield* ask({ ...InMemory.initAlone, node_id: "n2" })).toMatchObject(error(14))
    })
  )

  it.live("a cluster without a leader", () =>
    Effect.gen(function* () {
      const { ask } = yield* InMemory.start([...InMemory.hasty, "--request-timeout", "50"])
      yield* ask({ type: "init", node_id: "n1", node_ids: ["n1", "n2", "n3"] })
      expect(yield* ask(write(1, 2))).toMatchObject(error(11))
      expect(yield* ask(read(1))).toMatchObject(error(11))
    })
  )

  it.live.each([
    ["an unknown type", { type: "frobnicate" }, 10],
    ["no type", {}, 10],
    ["a read without a key", { type: "read" }, 12],
    ["a write without a value", { type: "write", key: 1 }, 12],
    ["an invalid condition", { ...cas(1, 2, 3), create_if_not_exists: "maybe" }, 12],
    ["an init without node names", { type: "init" }, 12],
    ["a value that exceeds the maximum size of a command", write(1, "x".repeat(2 * 1024 * 1024)), 12]
  ] as const)("%s", ([, body, code]) =>
    Effect.gen(function* () {
      const { ask } = yield* started
      expect(yield* ask(body)).toMatchObject(error(code))
    })
  )

  it.live("a value nested too deeply", () =>
    Effect.gen(function* () {
      const node = yield* started
      const deep = `${"[".repeat(200_000)}${"]".repeat(200_000)}`
      node.write(`{"src":"c1","dest":"n1","body":{"type":"write","msg_id":99,"key":1,"value":${deep}}}\n`)
      yield* node.ask(read(1))
      expect(node.lines.find((line) => line.includes(`"in_reply_to":99`))).toContain(`"code":12`)
    })
  )
})

/** Sends the introductions of the other two initial members until n1's cluster is created. */
const introduceOthers = Effect.fnUntraced(function* (node: InMemory.InMemory) {
  const introduction = {
    runId: 1,
    location: "",
    machineName: "effect-raft/maelstrom/LinKv",
    cluster: null,
    founders: ["n1", "n2", "n3"],
    restoredFrom: null,
    peerIs: "Voter",
    isLeader: false,
    admits: null,
    term: 0,
    committedConfigurationIndex: 0,
    address: null
  }
  let number = 0
  const say = (src: string, changed: object) => {
    number += 1
    const body = { type: "raft", number, introduction: JSON.stringify({ ...introduction, ...changed }) }
    node.write(`${JSON.stringify({ src, dest: "n1", body })}\n`)
  }
  const stores = { n2: "2".repeat(32), n3: "3".repeat(32) }
  for (const [src, storeId] of Object.entries(stores)) say(src, { storeId })
  const heard = () =>
    node.lines
      .map((line) => /\\"cluster\\":\{\\"id\\":\\"([0-9a-f]{32})/.exec(line)?.[1])
      .find((found) => found !== undefined)
  while (heard() === undefined) yield* Effect.sleep(5)
  for (const [src, storeId] of Object.entries(stores))
    say(src, { storeId, cluster: { id: heard(), isCreated: true } })
})

describe("indefinite errors: the operation may have taken place", () => {
  it.live("a write that was forwarded to a leader that does not answer", () =>
    Effect.gen(function* () {
      // The election timeout is so long that n1 starts no election during the test.
      const node = yield* InMemory.start(["--election-timeout", "60000", "--request-timeout", "100"])
      yield* node.ask({ type: "init", node_id: "n1", node_ids: ["n1", "n2", "n3"] })
      yield* introduceOthers(node)
      const heartbeat =
        '{"_tag":"AppendEntries","term":9,"prevLogIndex":0,"prevLogTerm":0,"blocks":[],"leaderCommit":0,"round":1}'
      node.write(`{"src":"n2","dest":"n1","body":{"type":"raft","message":${heartbeat}}}\n`)
      expect(yield* node.ask(write(1, 2))).toMatchObject(error(0))
      const passedOn = node.lines.filter((line) => line.includes("ForwardProposal"))
      expect(passedOn).toEqual([expect.stringContaining('"src":"n1","dest":"n2"')])
    })
  )
})

describe("invalid input", () => {
  it.live.each([
    ["an empty line", ""],
    ["a word", "hello"],
    ["an incomplete object", '{"src":"c1"'],
    ["a number", "7"],
    ["a message without a body", '{"src":"c1","dest":"n1"}'],
    [
      "a request that cannot be answered",
      '{"src":"c1","dest":"n1","body":{"type":"write","key":1,"value":2}}'
    ],
    [
      "a message for another node",
      '{"src":"c1","dest":"n2","body":{"type":"write","msg_id":9,"key":1,"value":2}}'
    ],
    [
      "a message of a node that is not a member",
      '{"src":"n9","dest":"n1","body":{"type":"raft","message":{"_tag":"RequestVote"}}}'
    ],
    ["a line that is too long", `{"src":"${"x".repeat(maxLineLength)}"}`]
  ] as const)("%s is ignored, and nothing is written to standard output", ([, line]) =>
    Effect.gen(function* () {
      const node = yield* started
      const before = node.lines.length
      node.write(`${line}\n`)
      expect(yield* node.ask(read(1))).toMatchObject(error(20))
      expect(node.lines.length).toBe(before + 1)
    })
  )

  it.live("a line may arrive in several chunks, and a chunk may contain several lines", () =>
    Effect.gen(function* () {
      const node = yield* started
      const line = (id: number) =>
        `{"src":"c1","dest":"n1","body":{"type":"write","msg_id":${id},"key":"é","value":${id}}}`
      const bytes = `${line(70)}\n${line(71)}\r\n\n${line(72)}\n`
      for (const piece of bytes.match(/[^]{1,7}/g) ?? []) node.write(piece)
      const last = yield* node.ask(read("é"))
      expect([20, undefined]).toContain(last["code"])
      expect(yield* node.end).toBe(0)
      for (const id of [70, 71, 72]) {
        expect(node.lines.filter((answer) => answer.includes(`"in_reply_to":${id}`))).toHaveLength(1)
      }
    })
  )
})

describe("the end of the process", () => {
  it.live("follows the end of standard input, after the last answers", () =>
    Effect.gen(function* () {
      const node = yield* InMemory.start(InMemory.hasty)
      node.write(
        `{"src":"c0","dest":"n1","body":{"type":"init","msg_id":1,"node_id":"n1","node_ids":["n1"]}}\n`
      )
      node.write(`{"src":"c1","dest":"n1","body":{"type":"write","msg_id":2,"key":1,"value":2}}`)
      expect(yield* node.end).toBe(0)
      expect(node.lines).toEqual([
        expect.stringContaining(`"type":"init_ok"`),
        expect.stringContaining(`"type":"write_ok"`)
      ])
    })
  )

  it.live("is immediate if standard input ends before init", () =>
    Effect.gen(function* () {
      const node = yield* InMemory.start(InMemory.hasty)
      expect(yield* node.end).toBe(0)
      expect(node.lines).toEqual([])
    })
  )

  it.live("has exit code 1 if the directory is not a store, and init is refused", () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const directory = yield* fs.makeTempDirectoryScoped({ prefix: "effect-raft-test-" })
      yield* fs.makeDirectory(`${directory}/n1`)
      yield* fs.writeFileString(`${directory}/n1/letter.txt`, "Dear")
      const node = yield* InMemory.start([...InMemory.hasty, "--directory", directory])
      expect(yield* node.ask(InMemory.initAlone)).toMatchObject(error(14))
      expect(yield* node.ended).toBe(1)
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("loses no data: a restart on the same directory reads the written value", () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const directory = yield* fs.makeTempDirectoryScoped({ prefix: "effect-raft-test-" })
      const flags = [...InMemory.hasty, "--directory", directory]
      const first = yield* InMemory.start(flags)
      yield* first.ask(InMemory.initAlone)
      yield* first.ask(write(1, 2))
      expect(yield* first.end).toBe(0)
      const second = yield* InMemory.start(flags)
      yield* second.ask(InMemory.initAlone)
      expect(yield* second.ask(read(1))).toMatchObject({ type: "read_ok", value: 2 })
    }).pipe(Effect.provide(NodeServices.layer))
  )
})
