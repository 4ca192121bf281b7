/**
 * The three floors of the core and the utilities below them (see docs/ARCHITECTURE.md) as rules for the linter. A file may import
 * from its own folder, from the folders before it on its floor, and from the floors below. That also holds for imports of types.
 *
 * Each public module belongs to a floor and obeys its rule, so none is a way upward. One that is not listed is on the top floor.
 */
import type { OxlintOverride } from "oxlint"

const floors = [
  // General utilities, which know nothing of Raft.
  { name: "util", folders: [], publicModules: ["Monotonic", "RaftConfig"] },
  {
    name: "raft",
    folders: [
      "model",
      "errors",
      "ports",
      "wire",
      "consensus",
      "trace",
      "snapshots",
      "calls",
      "peers",
      "node",
      "memory",
      "layer"
    ],
    publicModules: ["CertificateRole", "Raft"]
  },
  {
    name: "machines",
    folders: [
      "errors",
      "model",
      "state",
      "definition",
      "sessions",
      "schedule",
      "live",
      "database",
      "replica",
      "checks",
      "backup",
      "host"
    ],
    publicModules: ["BinaryCodec", "Caller", "Contract", "RaftError"]
  },
  { name: "service", folders: ["ports", "http", "node", "server", "client", "layers"], publicModules: [] }
]

const source = "packages/core/src"

/** An override replaces the options of an earlier one, so each repeats these: barrels, and other packages. */
const neverInCore = {
  group: [
    "**/index.ts",
    "**/unstable.ts",
    "../../*/**/src/**",
    "@effect/platform-*",
    "@effect/platform-*/**",
    "@effect-raft/**"
  ]
}

export const overrides = floors.flatMap(({ folders, name, publicModules }, level): Array<OxlintOverride> => {
  const isTop = level === floors.length - 1
  const allowedModules = floors.slice(0, level + 1).flatMap((floor) => floor.publicModules)

  /** `toSource` is the relative path from the files to `src`. */
  const restrict = (
    files: Array<string>,
    toSource: string,
    laterFolders: Array<string> = []
  ): OxlintOverride => {
    const upward = {
      group: [
        ...floors.slice(level + 1).map((above) => `**/${above.name}/**`),
        ...laterFolders.flatMap((folder) => [`../${folder}/**`, `**/${name}/${folder}/**`]),
        ...(isTop ? [] : [`${toSource}/*.ts`, ...allowedModules.map((module) => `!${toSource}/${module}.ts`)])
      ],
      message: "Imports in the core only point downward: see tools/check/floors.ts"
    }
    return { files, rules: { "no-restricted-imports": ["error", { patterns: [neverInCore, upward] }] } }
  }

  return [
    ...publicModules.map((module) => restrict([`${source}/${module}.ts`], ".")),
    restrict([`${source}/internal/${name}/**`], "../../.."),
    restrict([`${source}/internal/${name}/*.ts`], "../.."),
    ...folders.map((folder, at) =>
      restrict([`${source}/internal/${name}/${folder}/**`], "../../..", folders.slice(at + 1))
    )
  ]
})
