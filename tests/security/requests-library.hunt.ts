/**
 * Fuzzes what an application and an operator pass to the library: the arguments of methods, options, and the
 * headers of backups. All inputs are derived from Schemas. `SEED=7 TEST_SCALE=20 pnpm hunt requests` runs
 * longer.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { expect } from "@effect/vitest"
import * as Backup from "@effect-raft/core/Backup"
import * as OnDiskRaft from "@effect-raft/core/OnDiskRaft"
import * as Raft from "@effect-raft/core/Raft"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as RaftOptions from "@effect-raft/core/internal/service/layers/RaftOptions"
import * as BackupFormat from "@effect-raft/core/internal/machines/backup/BackupFormat"
import * as MemoryStorage from "@effect-raft/core/internal/raft/memory/MemoryStorage"
import * as MemoryTransport from "@effect-raft/core/internal/raft/memory/MemoryTransport"
import * as OnDiskService from "@effect-raft/core/internal/raft/layer/OnDiskService"
import * as ServiceOptions from "@effect-raft/core/internal/raft/layer/NodeOptions"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as NodeOptions from "@effect-raft/node/internal/Options"
import * as Console from "effect/Console"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Predicate from "effect/Predicate"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Digest from "effect/crypto/Digest"
import * as NodeCrypto from "node:crypto"
import * as NodeFs from "node:fs"
import { scaled } from "../../tools/vitest/Scale.ts"
import * as Command from "../support/Command.ts"
import { ListEngine, toBytes } from "../support/fixtures/ListEngine.ts"
import * as Library from "./fuzz/Library.ts"
import * as Payloads from "./fuzz/Payloads.ts"
import * as Routes from "./fuzz/Routes.ts"
import { show, Values } from "./fuzz/Values.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Serving from "../support/Serving.ts"

const seed = Number(process.env["SEED"] ?? 1)
const rounds = scaled(24)

/** No id of a member, because a valid change of the membership could leave the node without a quorum. */
const hints = ["n9", "127.0.0.1:1", 1, 5000]
const quiet = Effect.provide(Logger.layer([]))

/** Unlike the store, it has a Schema for its state, and so the method `state`. It cannot overflow. */
class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Increment: { payload: { by: Schema.Int }, apply: (total, { by }) => ({ state: total + (by % 1000) }) },
    Measure: {
      payload: { json: Schema.Json, integer: Schema.BigInt },
      apply: (total, { integer, json }) => ({ state: total + `${JSON.stringify(json)}${integer}`.length })
    }
  }
}) {}

type Machine = StateMachine.Class<object, string, unknown, unknown, object>

/** The options of a node that is the only member of its cluster. */
const single = Effect.map(Serving.nodeSpecs(1), ([place]) => ({
  nodeId: "n1",
  members: { n1: `127.0.0.1:${place!.peerPort}` },
  directory: place!.directory,
  clients: `127.0.0.1:${place!.clientsPort}`,
  config: { electionTimeout: 100, heartbeatInterval: 20 }
}))

const start = (machine: Machine, options: NodeRaft.Options<never>) =>
  Effect.map(Layer.build(NodeRaft.layer(machine, options)), (context) => ({
    raft: Context.get(context, RaftNode),
    node: Context.get(context, machine.Node),
    methods: Context.get(context, machine)
  }))

const machines = [
  {
    machine: Counter as unknown as Machine,
    read: (methods: object) => (methods as Counter["Service"]).state()
  },
  {
    machine: KvMachine as unknown as Machine,
    read: Effect.fnUntraced(function* (methods: object) {
      const kv = methods as KvMachine["Service"]
      // A lease that expires would change the entries later.
      for (const lease of yield* kv.Leases()) yield* Effect.result(kv.LeaseRevoke({ lease }))
      return yield* kv.Range({ range: { from: "", to: null } })
    })
  }
]

for (const { machine, read } of machines)
  Command.scenario(
    `no argument of a method of ${machine.key} causes a defect or stops the node, and the log is replayed (seed ${seed})`,
    Effect.fnUntraced(function* () {
      const compiled = machine.internals.machine
      const { commands, queries, streams } = Payloads.encoded(compiled, new Values(seed, hints), 1)
      const values = new Values(seed, [
        ...hints,
        machine.key,
        ...[commands[0], queries[0]].filter(Predicate.isNotUndefined),
        compiled.command.decode(commands[0]!),
        ...[streams[0], { from: "" }, ...new Values(seed).derive(Schema.Uint8Array)].map(
          (result) => () => result
        )
      ])
      const options = yield* single
      const before = yield* Effect.scoped(
        Effect.gen(function* () {
          const { methods, node, raft } = yield* start(machine, options)
          const build = <E>(layer: Layer.Layer<object, E>) =>
            Effect.map(Layer.build(layer), Context.get(machine))
          const services = {
            raft,
            node,
            methods,
            client: yield* build(NodeRaft.layerClient(machine, { endpoints: [options.clients] })),
            memory: yield* build(machine.layerMemory)
          }
          yield* node.read(() => undefined)
          for (const [name, service] of Object.entries(services)) {
            const count = service === raft || service === node ? 20 * rounds : 3 * rounds
            expect(yield* Library.fuzz(service, compiled, values, count), name).toEqual([])
          }
          return yield* read(methods)
        })
      )
      expect(yield* read((yield* start(machine, options)).methods)).toEqual(before)
    }, quiet)
  )

const ports = Layer.merge(MemoryStorage.layer, MemoryTransport.layer)

const raftLayer = (given: object) =>
  Layer.provide(Raft.layer({ nodeId: "n1", members: { n1: "n1" }, ...given }), ports)

Command.scenario(
  `no argument of a method of the Raft service causes a defect or stops the node (seed ${seed})`,
  Effect.fnUntraced(function* () {
    const raft = Context.get(yield* Layer.build(raftLayer({})), Raft.Raft)
    yield* Effect.forkChild(Effect.forever(Queue.take(raft.applyCh)))
    yield* raft.readIndex
    expect(yield* Library.fuzz(raft, undefined, new Values(seed, hints), 20 * rounds)).toEqual([])
    const { index } = yield* raft.start(Uint8Array.of(1))
    while ((yield* raft.readIndex) < index) yield* Effect.sleep(10)
  }, quiet)
)

/** Options that differ from the default in one place. */
const varyOptions = (values: Values, schemas: Readonly<Record<string, Schema.Top>>) =>
  Object.entries(schemas).flatMap(([name, schema]) =>
    // The decoded side has the ranges of numbers, and the encoded side the fields of objects.
    [...values.derive(schema), ...values.derive(Schema.toEncoded(schema))].map((value) => ({
      [name.replace(/Millis$/, "")]: value
    }))
  )

Command.scenario(
  `options are accepted or rejected with a typed error, and a node with accepted ones runs (seed ${seed})`,
  Effect.fnUntraced(function* () {
    const values = new Values(seed, hints)
    const options = yield* single
    const faults: Array<string> = []
    const attempt = Effect.fnUntraced(function* <E>(given: object, use: Effect.Effect<unknown, E>) {
      const fault = yield* Library.judge(use)
      if (fault !== undefined) faults.push(`${show(given)}: ${fault}`)
    })
    // With a valid but extreme timeout or limit, a call may wait for long or fail.
    const use = <E>(layer: () => Layer.Layer<Counter, E>) =>
      Effect.provide(
        Effect.timeoutOption(
          Counter.use((counter) => counter.Increment({ by: 1 })),
          "30 millis"
        ),
        Layer.suspend(layer)
      )
    const concurrently = { concurrency: 16, discard: true } as const

    const ofCore = [
      ...varyOptions(values, RaftOptions.schema.fields),
      ...varyOptions(values, RaftOptions.config.fields).map((config) => ({
        config
      }))
    ]
    const { members, nodeId } = options
    yield* Effect.forEach(
      values.sample(ofCore, 30 * rounds),
      (given) =>
        attempt(
          given,
          use(() => Layer.provide(Counter.layer({ nodeId, members, ...given }), ports))
        ),
      concurrently
    )

    const ofService = [
      ...varyOptions(values, ServiceOptions.schema.fields),
      ...varyOptions(values, ServiceOptions.config.fields).map((config) => ({
        config
      }))
    ]
    const startOne = Raft.Raft.use((raft) =>
      Effect.timeoutOption(Effect.andThen(raft.readIndex, raft.start(Uint8Array.of(1))), "30 millis")
    )
    yield* Effect.forEach(
      values.sample(ofService, 15 * rounds),
      (given) =>
        attempt(
          given,
          Effect.provide(
            startOne,
            Layer.suspend(() => raftLayer(given))
          )
        ),
      concurrently
    )

    // A node would create any directory, look up any host, and trust what `mapTransport` returns.
    const isHarmless = ({ directory, mapTransport, ...others }: Record<string, unknown>) =>
      typeof directory !== "string" &&
      typeof mapTransport !== "function" &&
      !/[:[]"(?!127\.0\.0\.1:0")/.test(Routes.toJson(others))
    const ofNode = varyOptions(new Values(seed, ["127.0.0.1:0"]), NodeOptions.node.fields).filter(isHarmless)
    for (const given of values.sample(ofNode, 15 * rounds))
      yield* attempt(
        given,
        use(() => NodeRaft.layer(Counter, { ...options, ...given }))
      )

    yield* start(Counter as unknown as Machine, options)
    const ofClient = varyOptions(values, NodeOptions.client.fields)
    yield* Effect.forEach(
      values.sample(ofClient, 20 * rounds),
      (given) =>
        attempt(
          given,
          use(() => NodeRaft.layerClient(Counter, { endpoints: [options.clients], ...given }))
        ),
      concurrently
    )
    expect(faults).toEqual([])
  }, quiet)
)

Command.scenario(
  `no argument or option of OnDiskRaft causes a defect or stops the node (seed ${seed})`,
  Effect.fnUntraced(function* () {
    const layer = (given: object, engine = new ListEngine()) =>
      Layer.provide(OnDiskRaft.layer({ nodeId: "n1", members: { n1: "n1" }, ...given }), [
        Layer.fresh(ports),
        Layer.succeed(OnDiskRaft.OnDiskStateMachine, engine.machine)
      ])
    const engine = new ListEngine()
    const raft = Context.get(yield* Layer.build(layer({}, engine)), OnDiskRaft.OnDiskRaft)
    yield* raft.read(Effect.void)
    const values = new Values(seed, [...hints, Effect.void])
    expect(yield* Library.fuzz(raft, undefined, values, 20 * rounds)).toEqual([])
    yield* raft.propose(toBytes("last"))
    expect(yield* raft.read(Effect.sync(() => engine.current.texts.at(-1)))).toBe("last")

    const options = [
      ...varyOptions(values, OnDiskService.schema.fields),
      ...varyOptions(values, OnDiskService.config.fields).map((config) => ({ config }))
    ]
    const use = OnDiskRaft.OnDiskRaft.use((node) =>
      Effect.timeoutOption(
        Effect.andThen(node.propose(toBytes("a")), Stream.runDrain(node.export)),
        "30 millis"
      )
    )
    const faults = yield* Effect.forEach(
      values.sample(options, 15 * rounds),
      (given) =>
        Effect.map(
          Library.judge(
            Effect.provide(
              use,
              Layer.suspend(() => layer(given))
            )
          ),
          (fault) => (fault === undefined ? [] : [`${show(given)}: ${fault}`])
        ),
      { concurrency: 16 }
    )
    expect(faults.flat()).toEqual([])
  }, quiet)
)

/** A backup with any JSON as its header, and with correct digests. */
const forgeBackup = (valid: Backup.BackupHeader, header: unknown, contents: Uint8Array): Buffer => {
  const json = Buffer.from(Routes.toJson(header))
  const prefix = Buffer.from(BackupFormat.encodeHeader(valid).subarray(0, 16))
  prefix.writeUInt32LE(json.length, 12)
  const [length, end] = [Buffer.alloc(4), Buffer.alloc(12)]
  length.writeUInt32LE(contents.length)
  end.writeDoubleLE(contents.length, 4)
  let digest = Buffer.alloc(0)
  return Buffer.concat(
    [[prefix, json], [length, contents], [end]].flatMap((parts) => {
      digest = NodeCrypto.hash("sha256", Buffer.concat([digest, ...parts]), "buffer")
      return [...parts, digest]
    })
  )
}

/** Copies of `valid` in which one field, at any depth, has one of the values of its Schema. */
const varyFields = (
  values: Values,
  { fields }: { readonly fields: Schema.Struct.Fields },
  valid: object
): Array<object> =>
  Object.entries(fields).flatMap(([name, schema]) =>
    ("fields" in schema
      ? varyFields(values, schema as Schema.Struct<Schema.Struct.Fields>, Reflect.get(valid, name) as object)
      : values.sample(values.derive(schema), 2 * rounds)
    ).map((value) => ({ ...valid, [name]: value }))
  )

/** The fields that differ, for a message. */
const changes = (valid: object, forged: object): ReadonlyArray<unknown> =>
  Object.entries(forged).flatMap(([name, value]: [string, unknown]) => {
    if (value === Reflect.get(valid, name)) return []
    return name === "snapshot"
      ? changes(Reflect.get(valid, name) as object, value as object)
      : [{ [name]: value }]
  })

Command.scenario(
  `restore rejects the header of a backup in a sentence, or a node runs on what it has restored (seed ${seed})`,
  Effect.fnUntraced(function* () {
    const options = yield* single
    const kv = KvMachine as unknown as Machine
    const put = (methods: object) =>
      (methods as KvMachine["Service"]).Put({ key: "a", value: Uint8Array.of(1) })
    const { contents, header } = yield* Effect.gen(function* () {
      const { methods, raft } = yield* start(kv, options)
      yield* put(methods)
      const backup = yield* Backup.open((yield* raft.backup).bytes)
      return { header: backup.header, contents: Buffer.concat(yield* Stream.runCollect(backup.contents)) }
    }).pipe(Effect.scoped, Effect.provide(Digest.layerWebCrypto))

    const values = new Values(seed, hints)
    const headers = [header, ...values.sample(varyFields(values, Backup.BackupHeader, header), 8 * rounds)]
    const faults: Array<string> = []
    let restored = 0
    for (const [at, forged] of headers.entries()) {
      const [file, directory] = [`${options.directory}.backup`, `${options.directory}-${at}`]
      NodeFs.writeFileSync(file, forgeBackup(header, forged, contents))
      const flags = ["--directory", directory, "--node-id", "n1", "--member", `n1=${options.members.n1}`]
      const fault = yield* Library.judge(
        Effect.gen(function* () {
          const { code, errorLines } = yield* InProcess.run(["restore", file, ...flags])
          const said = errorLines.join("\n")
          if (code !== 0) {
            const isClear = said !== "" && !Library.hasStackTrace(said) && !NodeFs.existsSync(directory)
            return isClear ? undefined : yield* Effect.die(`rejected with ${code}: ${said}`)
          }
          const { clusterName, groupId, snapshot } = forged as Backup.BackupHeader
          // Only the application that has this machine could check its contents.
          if (snapshot.machines?.some(({ name }) => name !== kv.key) === true) return undefined
          restored += 1
          const { methods } = yield* Effect.orDie(start(kv, { ...options, clusterName, groupId, directory }))
          return yield* Effect.orDie(put(methods))
        }).pipe(Effect.scoped)
      )
      if (fault !== undefined) faults.push(`${show(changes(header, forged))}: ${fault}`)
    }
    yield* Console.log(`${headers.length} headers, ${restored} restored`)
    expect(faults).toEqual([])
    expect(restored).toBeGreaterThan(0)
  }, quiet)
)
