/**
 * The three tiers of the core and the utilities below them (see docs/ARCHITECTURE.md) as rules for the
 * linter. A file may import from its own folder, from the folders before it in its tier, and from the tiers
 * below. That also holds for imports of types.
 *
 * Each public module belongs to a tier and obeys its rule, so none is a way upward. One that is not listed is
 * in the top tier.
 */
import { matchesGlob } from "node:path/posix"
import type { OxlintOverride } from "oxlint"

const tiers = [
  // General utilities, which know nothing of Raft.
  { name: "util", folders: [], publicModules: ["RaftConfig"] },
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
      "engine",
      "layer"
    ],
    publicModules: ["CertificateRole", "OnDiskRaft", "Raft"]
  },
  {
    name: "machines",
    folders: [
      "model",
      "errors",
      "state",
      "definition",
      "sessions",
      "schedule",
      "live",
      "replica",
      "checks",
      "host",
      "database",
      "recovery",
      "backup"
    ],
    publicModules: ["BinaryCodec", "Caller", "Contract", "RaftError"]
  },
  { name: "service", folders: ["ports", "http", "node", "server", "client", "layers"], publicModules: [] }
]

/**
 * The files that may import those of `machines/database`. The database wraps a node that has none, so only
 * the start of a node and the tools that work without a running one need to know it. Before you add a file,
 * try to wrap it from there.
 */
const databaseImporters = [
  "internal/machines/recovery/MachineRecovery.ts",
  "internal/machines/recovery/ForcedRecovery.ts",
  "internal/machines/backup/BackupCheck.ts",
  "internal/machines/backup/EntrySummary.ts",
  "internal/machines/backup/LogReplay.ts",
  "internal/service/layers/MachineLayers.ts",
  "internal/service/layers/NodeServices.ts",
  "unstable.ts",
  "unstable-page.ts"
]

const notTheDatabase = {
  group: ["**/database/**"],
  message: "Only the files that tools/check/tiers.ts lists may import the database's"
}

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

/**
 * Forbids these imports in the files that match `glob`, and those of the database in all that are not listed.
 */
const forbid = (glob: string, patterns: Array<{ group: Array<string> }>): Array<OxlintOverride> => {
  const listed = databaseImporters
    .map((file) => `${source}/${file}`)
    .filter((file) => matchesGlob(file, glob))
  return [
    {
      files: [glob],
      rules: { "no-restricted-imports": ["error", { patterns: [...patterns, notTheDatabase] }] }
    },
    ...listed.map((file): OxlintOverride => ({
      files: [file],
      rules: { "no-restricted-imports": ["error", { patterns }] }
    }))
  ]
}

const ofTiers = tiers.flatMap(({ folders, name, publicModules }, level): Array<OxlintOverride> => {
  const isTop = level === tiers.length - 1
  const allowedModules = tiers.slice(0, level + 1).flatMap((tier) => tier.publicModules)

  /** `toSource` is the relative path from the files to `src`. */
  const restrict = (glob: string, toSource: string, laterFolders: Array<string> = []) => {
    const upward = {
      group: [
        ...tiers.slice(level + 1).map((above) => `**/${above.name}/**`),
        ...laterFolders.flatMap((folder) => [`../${folder}/**`, `**/${name}/${folder}/**`]),
        ...(isTop ? [] : [`${toSource}/*.ts`, ...allowedModules.map((module) => `!${toSource}/${module}.ts`)])
      ],
      message: "Imports in the core only point downward: see tools/check/tiers.ts"
    }
    return forbid(glob, [neverInCore, upward])
  }

  return [
    ...publicModules.flatMap((module) => restrict(`${source}/${module}.ts`, ".")),
    ...restrict(`${source}/internal/${name}/**`, "../../.."),
    ...restrict(`${source}/internal/${name}/*.ts`, "../.."),
    ...folders.flatMap((folder, at) =>
      restrict(`${source}/internal/${name}/${folder}/**`, "../../..", folders.slice(at + 1))
    )
  ]
})

export const overrides = [...forbid(`${source}/*.ts`, [neverInCore]), ...ofTiers]
