/**
 * Which file may import which (docs/ARCHITECTURE.md, `Place.layers`), and what the core may not touch at all.
 *
 * A rule looks at one reference and says what is wrong with it, or nothing.
 */
import { isBuiltin } from "node:module"
import * as Place from "./Place.ts"
import * as Source from "./Source.ts"

export type Rule =
  | "readable"
  | "core-is-platform-free"
  | "core-is-deterministic"
  | "consensus-is-pure"
  | "durations-are-monotonic"
  | "core-layers"
  | "own-barrel"
  | "package-boundary"
  | "package-direction"
  | "testing-stays-in-tests"

export interface Violation {
  readonly file: string
  readonly line: number
  readonly rule: Rule
  readonly message: string
}

interface Reference {
  readonly from: Place.Place
  /** `undefined` when the import leaves the workspace. */
  readonly to: Place.Place | undefined
  readonly specifier: string
  readonly typeOnly: boolean
}

type Check = readonly [rule: Rule, problem: (reference: Reference) => string | undefined]

/** Every violation in one file; `file` is its path from the root of the repository. */
export const violationsOf = (file: string, text: string): ReadonlyArray<Violation> => {
  const from = Place.ofPath(file)
  if (from === undefined) return []
  const source = Source.parse(text)
  if (source instanceof SyntaxError) return [{ file, line: 1, rule: "readable", message: source.message }]
  return [
    ...importViolations(file, from, source),
    ...globalViolations(file, from, source),
    ...wallClockViolations(file, from, source)
  ]
}

const importViolations = (file: string, from: Place.Place, source: Source.Source): Array<Violation> =>
  source.imports.flatMap(({ line, specifier, typeOnly }) => {
    const reference = { from, to: Place.ofSpecifier(specifier, file), specifier, typeOnly }
    return checks.flatMap(([rule, problem]) => {
      const message = problem(reference)
      return message === undefined ? [] : [{ file, line, rule, message }]
    })
  })

const globalViolations = (file: string, from: Place.Place, source: Source.Source): Array<Violation> => {
  if (!Place.isCoreSource(from)) return []
  return source.platformGlobals.map(({ line, name }) => ({
    file,
    line,
    rule: "core-is-deterministic",
    message: `${name} in the core: take time from Clock, chance from Random, waiting from Effect.sleep`
  }))
}

/** Files that tell a time, or write it down. Whatever is measured is measured with the monotonic clock. */
const tellTime = new Set([
  "apps/demo/src/maelstrom/MaelstromTransport.ts",
  "apps/demo/src/node/TraceFile.ts",
  "packages/cluster/src/RaftCircuitBreaker.ts",
  "packages/cluster/src/RaftClusterStorage.ts",
  "packages/cluster/src/RaftPersistence.ts",
  "packages/core/src/node/Node.ts",
  "packages/dashboard/src/Events.ts",
  "packages/dashboard/src/Notes.ts",
  "packages/kv/src/http/Backups.ts",
  "packages/storage-file/src/admin/Recover.ts",
  "packages/storage-file/src/admin/Restore.ts",
  "packages/transport-tcp/src/tls/Credentials.ts"
])

const wallClockViolations = (file: string, from: Place.Place, source: Source.Source): Array<Violation> => {
  if (from.part !== "src" || Place.isTestingKit(from) || tellTime.has(file)) return []
  return source.wallClockReadings.map(({ line, name }) => ({
    file,
    line,
    rule: "durations-are-monotonic",
    message: `${name} reads the wall clock, which may be set: measure with Monotonic, or list the file in rules.ts`
  }))
}

const platformFree = ({ from, specifier }: Reference): string | undefined => {
  if (!Place.isCoreSource(from)) return undefined
  if (!isBuiltin(specifier) && !specifier.startsWith("@effect/platform-")) return undefined
  return `the core imports ${specifier}, but it must run in a browser: put it behind a port`
}

const consensusIsPure = ({ from, specifier, to, typeOnly }: Reference): string | undefined => {
  if (!Place.isCoreSource(from) || Place.layerOf(from) !== "consensus") return undefined
  if (to !== undefined || typeOnly) return undefined
  return `a rule imports ${specifier} at run time: consensus/ has its own files, plain data and types only`
}

const coreLayers = ({ from, to }: Reference): string | undefined => {
  if (to === undefined || !Place.isCoreSource(from) || !Place.isCoreSource(to)) return undefined
  const [fromLayer, toLayer] = [Place.layerOf(from), Place.layerOf(to)]
  if (toLayer === "barrel" || toLayer === "testing") return undefined // other rules speak of these
  if (Place.layers.indexOf(toLayer) <= Place.layers.indexOf(fromLayer)) return undefined
  return `${fromLayer} imports ${toLayer} (${Place.moduleName(to)}), which comes after it`
}

const ownBarrel = ({ from, to }: Reference): string | undefined => {
  if (to === undefined || !Place.samePackage(from, to) || !Place.isBarrel(to)) return undefined
  return "a file imports a barrel of its own package: import the module itself"
}

const packageBoundary = ({ from, specifier, to }: Reference): string | undefined => {
  if (to === undefined || Place.samePackage(from, to)) return undefined
  if (specifier.startsWith(".")) {
    return `${specifier} reaches into another package: import @effect-raft/${to.name}/...`
  }
  const isPrivate =
    to.name === "core" && /^(calls|client|consensus|machine|node|ports|server|snapshots)\//.test(to.inner)
  return isPrivate && from.part !== "test" ? `${specifier} is private to the core` : undefined
}

/** Which workspace packages the sources of a package may import. An app may import any. */
const packageMayImport: Readonly<Record<string, ReadonlyArray<string>>> = {
  core: [],
  "transport-tcp": ["core"],
  "storage-file": ["core"],
  node: ["core", "transport-tcp", "storage-file"],
  kv: ["core"],
  cluster: ["core"],
  dashboard: ["core", "kv"]
}

/**
 * The ports that an adapter implements or serves; beside them, it sees the plain data of the core. Its testing
 * kit sees more.
 */
const portsOfAdapter: Readonly<Record<string, ReadonlyArray<string>>> = {
  "transport-tcp": ["RaftTransport", "RaftClientTransport"],
  "storage-file": ["RaftStorage"]
}

const packageDirection = ({ from, to }: Reference): string | undefined => {
  if (to === undefined || from.root !== "packages" || Place.samePackage(from, to)) return undefined
  if (to.root === "apps") return `a package imports the app ${to.name}`
  if (from.part !== "src") return undefined
  if (!(packageMayImport[from.name] ?? []).includes(to.name)) return `${from.name} imports ${to.name}`
  const ports = portsOfAdapter[from.name]
  if (ports === undefined || Place.layerOf(to) === "model" || ports.includes(Place.moduleName(to)))
    return undefined
  if (Place.isTestingKit(from) && Place.isTestingKit(to)) return undefined
  const seen = ports.join(", ")
  return `${from.name} imports ${Place.moduleName(to)}: it may see the plain data of the core and ${seen}`
}

const testingStaysInTests = ({ from, to }: Reference): string | undefined => {
  if (to === undefined || !Place.isTestingKit(to)) return undefined
  if (from.root === "apps" || from.part === "test") return undefined
  if (Place.isTestingKit(from)) return undefined
  return "code that is not a test imports testing"
}

const checks: ReadonlyArray<Check> = [
  ["core-is-platform-free", platformFree],
  ["consensus-is-pure", consensusIsPure],
  ["core-layers", coreLayers],
  ["own-barrel", ownBarrel],
  ["package-boundary", packageBoundary],
  ["package-direction", packageDirection],
  ["testing-stays-in-tests", testingStaysInTests]
]
