/**
 * Fuzzes what an application and an operator pass to the library: the arguments of methods, options, and the
 * headers of backups. Everything runs in this process, on clusters of one node.
 *
 * `Values` derives all inputs from Schemas: valid ones, ones just beyond a limit, and ones of the wrong type.
 * A call may succeed, or fail with a typed error. It is a _fault_ if it dies, never ends, or has a message
 * that shows a stack trace or a broken invariant. `Library.findFault` runs one call and returns its fault, if
 * any. `Library.fuzz` does so for every method of a service.
 *
 * `SEED=7 TEST_SCALE=20 pnpm hunt requests` runs longer, with another seed.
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

/** The size of a run. The number of inputs in each test is a multiple of it. */
const rounds = scaled(10)

/**
 * Plausible values, which `Values` uses wherever a Schema accepts them. None is the id of a member, because a
 * valid change of the membership could leave the node without a quorum.
 */
const hints = ["n9", "127.0.0.1:1", 1, 5000]

const quiet = Effect.provide(Logger.layer([]))

/**
 * A second state machine to fuzz. Unlike the key-value store, it has a Schema for its state, and so the
 * method `state`. Its commands add only small numbers, so that the total cannot overflow.
 */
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

/** Any state machine. Its types are erased, so that one test can run on several. */
type Machine = StateMachine.Class<object, string, unknown, unknown, object>

/** The options of a node that is the only member of its cluster. */
const soleNodeOptions = Effect.map(Serving.nodeSpecs(1), ([spec]) => ({
  nodeId: "n1",
  members: { n1: `127.0.0.1:${spec!.peerPort}` },
  directory: spec!.directory,
  clients: `127.0.0.1:${spec!.clientsPort}`,
  config: { electionTimeout: 100, heartbeatInterval: 20 }
}))

/**
 * Starts a node with real files and ports, and returns the three services that it offers to an application.
 */
const startNode = (machine: Machine, options: NodeRaft.Options<never>) =>
  Effect.map(Layer.build(NodeRaft.layer(machine, options)), (context) => ({
    raft: Context.get(context, RaftNode),
    node: Context.get(context, machine.Node),
    methods: Context.get(context, machine)
  }))

/** The state machines to fuzz, each with a function that reads its whole state. */
const machines = [
  {
    machine: Counter as unknown as Machine,
    readState: (methods: object) => (methods as Counter["Service"]).state()
  },
  {
    machine: KvMachine as unknown as Machine,
    readState: Effect.fnUntraced(function* (methods: object) {
      const kv = methods as KvMachine["Service"]
      // Revoke the leases, because one that expired later would change the entries.
      for (const lease of yield* kv.Leases()) yield* Effect.result(kv.LeaseRevoke({ lease }))
      return yield* kv.Range({ range: { from: "", to: null } })
    })
  }
]

for (const { machine, readState } of machines)
  Command.scenario(
    `no argument of a method of ${machine.key} causes a defect or stops the node, and a restart recovers the same state (seed ${seed})`,
    Effect.fnUntraced(function* () {
      // Some methods take an encoded or a decoded call, or a callback. Add hints of those kinds, so that
      // these methods get valid arguments too.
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
      const options = yield* soleNodeOptions

      // Fuzz the node's own services, a remote client, and the state machine without a cluster.
      const stateBeforeRestart = yield* Effect.scoped(
        Effect.gen(function* () {
          const { methods, node, raft } = yield* startNode(machine, options)
          const build = <E>(layer: Layer.Layer<object, E>) =>
            Effect.map(Layer.build(layer), Context.get(machine))
          const services = {
            raft,
            node,
            methods,
            client: yield* build(NodeRaft.layerClient(machine, { endpoints: [options.clients] })),
            memory: yield* build(machine.layerMemory)
          }
          // A read waits until the node has elected itself.
          yield* node.read(() => undefined)
          for (const [name, service] of Object.entries(services)) {
            const count = service === raft || service === node ? 20 * rounds : 3 * rounds
            expect(yield* Library.fuzz(service, compiled, values, count), name).toEqual([])
          }
          return yield* readState(methods)
        })
      )

      // The node has stopped with its scope. Start it again on the same directory.
      const restarted = yield* startNode(machine, options)
      expect(yield* readState(restarted.methods)).toEqual(stateBeforeRestart)
    }, quiet)
  )

/** A storage and a transport in memory. */
const memoryPorts = Layer.merge(MemoryStorage.layer, MemoryTransport.layer)

/** The low-level `Raft` service, which has no state machine. `given` overrides its options. */
const raftLayer = (given: object) =>
  Layer.provide(Raft.layer({ nodeId: "n1", members: { n1: "n1" }, ...given }), memoryPorts)

Command.scenario(
  `no argument of a method of the Raft service causes a defect or stops the node (seed ${seed})`,
  Effect.fnUntraced(function* () {
    const raft = Context.get(yield* Layer.build(raftLayer({})), Raft.Raft)
    // Consume the committed entries, as an application would, and wait for the election.
    yield* Effect.forkChild(Effect.forever(Queue.take(raft.applyCh)))
    yield* raft.readIndex
    expect(yield* Library.fuzz(raft, undefined, new Values(seed, hints), 20 * rounds)).toEqual([])

    // The node still commits an entry.
    const { index } = yield* raft.start(Uint8Array.of(1))
    while ((yield* raft.readIndex) < index) yield* Effect.sleep(10)
  }, quiet)
)

/**
 * Returns objects that each set one option to a value that is derived from its Schema. A field of the Schema
 * such as `timeoutMillis` belongs to the option `timeout`.
 */
const varyOptions = (values: Values, schemas: Readonly<Record<string, Schema.Top>>) =>
  Object.entries(schemas).flatMap(([name, schema]) =>
    // The decoded side has the ranges of numbers, and the encoded side the fields of objects.
    [...values.derive(schema), ...values.derive(Schema.toEncoded(schema))].map((value) => ({
      [name.replace(/Millis$/, "")]: value
    }))
  )

/** The same for a layer's own options, and then for those in its option `config`. */
const varyOptionsAndConfig = (
  values: Values,
  { config, schema }: Record<"config" | "schema", { readonly fields: Readonly<Record<string, Schema.Top>> }>
) => [
  ...varyOptions(values, schema.fields),
  ...varyOptions(values, config.fields).map((setting) => ({ config: setting }))
]

/** Runs `use` with each set of options, `concurrency` at a time, and returns the faults. */
const findFaults = Effect.fnUntraced(function* <E>(
  optionSets: ReadonlyArray<object>,
  concurrency: number,
  use: (given: object) => Effect.Effect<unknown, E>
) {
  const faults: Array<string> = []
  const attempt = Effect.fnUntraced(function* (given: object) {
    // Suspend it, so that a layer's constructor that throws counts as a fault too.
    const fault = yield* Library.findFault(Effect.suspend(() => use(given)))
    if (fault !== undefined) faults.push(`${show(given)}: ${fault}`)
  })
  yield* Effect.forEach(optionSets, attempt, { concurrency, discard: true })
  return faults
})

/** With a valid but extreme option, a call may wait for a long time. That is no fault, so give up early. */
const tryBriefly = Effect.timeoutOption("30 millis")

/**
 * Whether it is safe to start a real node with these options. A node would create any directory, look up any
 * host, and trust what `mapTransport` returns. So the only string that an option may contain is a loopback
 * address. In JSON, a string value begins with a quote after a colon or a bracket.
 */
const isHarmless = ({ directory, mapTransport, ...others }: Record<string, unknown>) =>
  typeof directory !== "string" &&
  typeof mapTransport !== "function" &&
  !/[:[]"(?!127\.0\.0\.1:0")/.test(Routes.toJson(others))

Command.scenario(
  `no option of a node or a client causes a defect, neither at the start nor in a first call (seed ${seed})`,
  Effect.fnUntraced(function* () {
    const values = new Values(seed, hints)
    const options = yield* soleNodeOptions
    const { members, nodeId } = options
    const incrementOnce = tryBriefly(Counter.use((counter) => counter.Increment({ by: 1 })))

    // The options of a state machine's own layer.
    const machineOptions = values.sample(varyOptionsAndConfig(values, RaftOptions), 30 * rounds)
    const machineFaults = yield* findFaults(machineOptions, 16, (given) =>
      Effect.provide(incrementOnce, Layer.provide(Counter.layer({ nodeId, members, ...given }), memoryPorts))
    )

    // The options of the `Raft` service.
    const proposeOnce = Raft.Raft.use((raft) =>
      tryBriefly(Effect.andThen(raft.readIndex, raft.start(Uint8Array.of(1))))
    )
    const serviceOptions = values.sample(varyOptionsAndConfig(values, ServiceOptions), 15 * rounds)
    const serviceFaults = yield* findFaults(serviceOptions, 16, (given) =>
      Effect.provide(proposeOnce, raftLayer(given))
    )

    // The options of a real node. These nodes share a directory and ports, so they run one at a time.
    const harmless = varyOptions(new Values(seed, ["127.0.0.1:0"]), NodeOptions.node.fields).filter(
      isHarmless
    )
    const nodeFaults = yield* findFaults(values.sample(harmless, 15 * rounds), 1, (given) =>
      Effect.provide(incrementOnce, NodeRaft.layer(Counter, { ...options, ...given }))
    )

    // The options of a remote client, which calls a node with valid options.
    yield* startNode(Counter as unknown as Machine, options)
    const clientOptions = values.sample(varyOptions(values, NodeOptions.client.fields), 20 * rounds)
    const clientFaults = yield* findFaults(clientOptions, 16, (given) =>
      Effect.provide(incrementOnce, NodeRaft.layerClient(Counter, { endpoints: [options.clients], ...given }))
    )

    expect([...machineFaults, ...serviceFaults, ...nodeFaults, ...clientFaults]).toEqual([])
  }, quiet)
)

Command.scenario(
  `no argument or option of OnDiskRaft causes a defect or stops the node (seed ${seed})`,
  Effect.fnUntraced(function* () {
    // `ListEngine` is a fake storage engine, which keeps a list of the texts that it has applied.
    const layer = (given: object, engine = new ListEngine()) =>
      Layer.provide(OnDiskRaft.layer({ nodeId: "n1", members: { n1: "n1" }, ...given }), [
        Layer.fresh(memoryPorts),
        Layer.succeed(OnDiskRaft.OnDiskStateMachine, engine.machine)
      ])

    // Fuzz the methods. Afterwards, the node must still apply a command.
    const engine = new ListEngine()
    const raft = Context.get(yield* Layer.build(layer({}, engine)), OnDiskRaft.OnDiskRaft)
    yield* raft.read(Effect.void)
    const values = new Values(seed, [...hints, Effect.void])
    expect(yield* Library.fuzz(raft, undefined, values, 20 * rounds)).toEqual([])
    yield* raft.propose(toBytes("last"))
    expect(yield* raft.read(Effect.sync(() => engine.current.texts.at(-1)))).toBe("last")

    // Fuzz the options, each with a node of its own.
    const proposeAndExport = OnDiskRaft.OnDiskRaft.use((node) =>
      tryBriefly(Effect.andThen(node.propose(toBytes("a")), Stream.runDrain(node.export)))
    )
    const optionSets = values.sample(varyOptionsAndConfig(values, OnDiskService), 15 * rounds)
    const faults = yield* findFaults(optionSets, 16, (given) =>
      Effect.provide(proposeAndExport, layer(given))
    )
    expect(faults).toEqual([])
  }, quiet)
)

/**
 * Builds a backup that has any JSON as its header, but correct digests, so that `restore` gets as far as that
 * header. `BackupFormat.ts` describes the layout.
 */
const forgeBackup = (valid: Backup.BackupHeader, header: unknown, contents: Uint8Array): Buffer => {
  const json = Buffer.from(Routes.toJson(header))
  // The magic bytes (8), the format version (4), and the length of the header (4).
  const prefix = Buffer.from(BackupFormat.encodeHeader(valid).subarray(0, 16))
  prefix.writeUInt32LE(json.length, 12)
  const chunkLength = Buffer.alloc(4)
  chunkLength.writeUInt32LE(contents.length)
  // A chunk length of 0, and then the length of all contents.
  const endMarker = Buffer.alloc(12)
  endMarker.writeDoubleLE(contents.length, 4)

  // Each section is followed by a digest of the previous digest and that section.
  const sections = [[prefix, json], [chunkLength, contents], [endMarker]]
  const file: Array<Uint8Array> = []
  let digest = Buffer.alloc(0)
  for (const section of sections) {
    digest = NodeCrypto.hash("sha256", Buffer.concat([digest, ...section]), "buffer")
    file.push(...section, digest)
  }
  return Buffer.concat(file)
}

/** Copies of `valid` in which one field, at any depth, has a value that is derived from its Schema. */
const varyFields = (
  values: Values,
  { fields }: { readonly fields: Schema.Struct.Fields },
  valid: object
): Array<object> =>
  Object.entries(fields).flatMap(([name, schema]) => {
    const variants: ReadonlyArray<unknown> =
      "fields" in schema
        ? varyFields(
            values,
            schema as Schema.Struct<Schema.Struct.Fields>,
            Reflect.get(valid, name) as object
          )
        : values.sample(values.derive(schema), 2 * rounds)
    return variants.map((value) => ({ ...valid, [name]: value }))
  })

/** The fields in which a forged header differs from the valid one, for the report of a fault. */
const changedFields = (valid: object, forged: object): ReadonlyArray<unknown> =>
  Object.entries(forged).flatMap(([name, value]: [string, unknown]) => {
    if (value === Reflect.get(valid, name)) return []
    return name === "snapshot"
      ? changedFields(Reflect.get(valid, name) as object, value as object)
      : [{ [name]: value }]
  })

Command.scenario(
  `restore either rejects a forged backup header with a clear message, or creates a directory on which a node runs (seed ${seed})`,
  Effect.fnUntraced(function* () {
    const options = yield* soleNodeOptions
    const kv = KvMachine as unknown as Machine
    const put = (methods: object) =>
      (methods as KvMachine["Service"]).Put({ key: "a", value: Uint8Array.of(1) })

    // Take a real backup of a store with one key.
    const { contents, header } = yield* Effect.gen(function* () {
      const { methods, raft } = yield* startNode(kv, options)
      yield* put(methods)
      const backup = yield* Backup.open((yield* raft.backup).bytes)
      return { header: backup.header, contents: Buffer.concat(yield* Stream.runCollect(backup.contents)) }
    }).pipe(Effect.scoped, Effect.provide(Digest.layerWebCrypto))

    /** How many of the restored directories a node has been started on. */
    let restored = 0

    /** Restores a backup and writes to the result. Dies, which is a fault, if the title's claim is broken. */
    const restoreAndWrite = Effect.fnUntraced(function* (file: string, directory: string, forged: object) {
      const flags = ["--directory", directory, "--node-id", "n1", "--member", `n1=${options.members.n1}`]
      const { code, errorLines } = yield* InProcess.run(["restore", file, ...flags])
      if (code !== 0) {
        const message = errorLines.join("\n")
        const isCleanRejection =
          message !== "" && !Library.hasStackTrace(message) && !NodeFs.existsSync(directory)
        return isCleanRejection ? undefined : yield* Effect.die(`rejected with ${code}: ${message}`)
      }
      const { clusterName, groupId, snapshot } = forged as Backup.BackupHeader
      // The header may name another state machine. Only an application that has it could check its contents.
      if (snapshot.machines?.some(({ name }) => name !== kv.key) === true) return undefined
      restored += 1
      const { methods } = yield* Effect.orDie(startNode(kv, { ...options, clusterName, groupId, directory }))
      return yield* Effect.orDie(put(methods))
    }, Effect.scoped)

    // Try the valid header, and then variants of it.
    const values = new Values(seed, hints)
    const headers = [header, ...values.sample(varyFields(values, Backup.BackupHeader, header), 8 * rounds)]
    const faults: Array<string> = []
    for (const [index, forged] of headers.entries()) {
      const file = `${options.directory}.backup`
      NodeFs.writeFileSync(file, forgeBackup(header, forged, contents))
      const fault = yield* Library.findFault(restoreAndWrite(file, `${options.directory}-${index}`, forged))
      if (fault !== undefined) faults.push(`${show(changedFields(header, forged))}: ${fault}`)
    }
    yield* Console.log(`${headers.length} headers, ${restored} restored`)
    expect(faults).toEqual([])
    expect(restored).toBeGreaterThan(0)
  }, quiet)
)
