/**
 * Tests the lint rules of `tiers.ts` by running the real linter on a temporary imitation of `packages/core`.
 *
 * The core's tiers are, from the bottom up, `util`, `raft`, `machines` and `service`. Imports must point
 * downward, and only a few listed files may import from `machines/database`.
 *
 * Each table below maps a file in `src` to the one module that it imports. Names such as `A.ts` and `Z.ts`
 * are made up. The imported modules need not exist, because the rules look only at the text of an import.
 */
import { spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { expect, it, onTestFinished } from "vitest"
import { overrides } from "../tiers.ts"

const forbiddenImports = {
  // From a higher tier.
  "internal/util/A.ts": "../raft/model/LogIndex.ts",
  "internal/raft/node/A.ts": "../../machines/replica/Replica.ts",
  "internal/machines/host/A.ts": "../../service/node/Wiring.ts",
  // From a higher tier, in a folder that `tiers.ts` does not list.
  "internal/raft/unlisted/A.ts": "../../service/node/Wiring.ts",
  // From a higher folder of the same tier.
  "internal/raft/consensus/A.ts": "../node/Node.ts",

  // From a public module of a higher tier. RaftError and Caller belong to `machines`, and StateMachine and
  // RaftNode to `service`.
  "internal/util/B.ts": "../../RaftError.ts",
  "internal/raft/A.ts": "../../RaftNode.ts",
  "internal/raft/node/B.ts": "../../../StateMachine.ts",
  "internal/raft/node/C.ts": "../../../Caller.ts",
  "internal/raft/node/E.ts": "../../../RaftError.ts",
  "internal/machines/host/B.ts": "../../../RaftNode.ts",

  // A public module obeys its own tier. RaftConfig belongs to `util`, and Raft to `raft`.
  "RaftError.ts": "./internal/service/node/Wiring.ts",
  "RaftConfig.ts": "./StateMachine.ts",
  "Raft.ts": "./RaftNode.ts",

  // By way of the package's name, or of its barrel.
  "internal/raft/node/D.ts": "@effect-raft/core/StateMachine",
  "internal/service/node/A.ts": "../../../index.ts",

  // From the database folder, in files that are not listed as its importers.
  "internal/machines/replica/A.ts": "../database/DatabaseFiles.ts",
  "internal/machines/backup/A.ts": "../database/DatabaseFiles.ts",
  "internal/service/node/B.ts": "../../machines/database/DatabaseFiles.ts",
  "RaftNode.ts": "./internal/machines/database/DatabaseFiles.ts",
  // A file that may import the database still obeys its tier.
  "internal/machines/backup/EntrySummary.ts": "../../service/node/Wiring.ts"
}

const allowedImports = {
  // From a lower tier.
  "internal/raft/model/Z.ts": "../../util/TimeSlice.ts",
  "internal/machines/model/Z.ts": "../../raft/node/Node.ts",
  "internal/service/ports/Z.ts": "../../raft/node/Node.ts",
  // From a lower folder of the same tier.
  "internal/machines/database/Z.ts": "../host/Machines.ts",

  // From a public module of the same tier or a lower one.
  "internal/raft/node/Z.ts": "../../../RaftConfig.ts",
  "internal/service/node/Z.ts": "../../../RaftNode.ts",
  "Caller.ts": "./CertificateRole.ts",

  // From the database folder, in files that are listed as its importers.
  "internal/machines/backup/LogReplay.ts": "../database/DatabaseFiles.ts",
  "unstable.ts": "./internal/machines/database/DatabaseFiles.ts"
}

const linter = path.join(import.meta.dirname, "../../../node_modules/oxlint/bin/oxlint")

it("the linter refuses upward imports and unlisted imports of the database folder, and allows downward ones", () => {
  // Write the rules, and one file for each import. We import only types, because the rules must catch even
  // those.
  const root = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), "tiers-")))
  onTestFinished(() => fs.rmSync(root, { recursive: true }))
  const toPath = (file: string) => path.join(root, "packages/core/src", file)
  fs.writeFileSync(path.join(root, ".oxlintrc.json"), JSON.stringify({ overrides }))
  for (const [file, target] of Object.entries({ ...forbiddenImports, ...allowedImports })) {
    fs.mkdirSync(path.dirname(toPath(file)), { recursive: true })
    fs.writeFileSync(toPath(file), `import type { A } from "${target}"\nexport type B = A\n`)
  }

  // The linter must report exactly the files with a forbidden import.
  const { stdout } = spawnSync(process.execPath, [linter, "--format", "json"], {
    cwd: root,
    encoding: "utf8"
  })
  const { diagnostics } = JSON.parse(stdout) as { diagnostics: Array<{ filename: string }> }
  const reportedFiles = new Set(diagnostics.map(({ filename }) => path.resolve(root, filename)))
  expect(reportedFiles).toEqual(new Set(Object.keys(forbiddenImports).map(toPath)))
})
