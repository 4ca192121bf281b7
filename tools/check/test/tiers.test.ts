/** Runs the linter with the rules of the tiers on small files that import upward and downward. */
import { spawnSync } from "node:child_process"
import * as fs from "node:fs"
import * as os from "node:os"
import * as path from "node:path"
import { expect, it, onTestFinished } from "vitest"
import { overrides } from "../tiers.ts"

const upward = {
  "internal/util/A.ts": "../raft/model/LogIndex.ts",
  "internal/util/B.ts": "../../RaftError.ts",
  "internal/raft/node/A.ts": "../../machines/replica/Replica.ts",
  "internal/raft/node/B.ts": "../../../StateMachine.ts",
  "internal/raft/node/C.ts": "../../../Caller.ts",
  "internal/raft/node/D.ts": "@effect-raft/core/StateMachine",
  "internal/raft/consensus/A.ts": "../node/Node.ts",
  "internal/raft/unlisted/A.ts": "../../service/node/Wiring.ts",
  "internal/raft/A.ts": "../../RaftNode.ts",
  "internal/machines/host/A.ts": "../../service/node/Wiring.ts",
  "internal/machines/host/B.ts": "../../../RaftNode.ts",
  "internal/service/node/A.ts": "../../../index.ts",
  "internal/machines/replica/A.ts": "../database/DatabaseFiles.ts",
  "internal/machines/backup/A.ts": "../database/DatabaseFiles.ts",
  "internal/service/node/B.ts": "../../machines/database/DatabaseFiles.ts",
  "RaftNode.ts": "./internal/machines/database/DatabaseFiles.ts",
  // A file that may import the database still obeys its tier.
  "internal/machines/backup/EntrySummary.ts": "../../service/node/Wiring.ts",
  "internal/raft/node/E.ts": "../../../RaftError.ts",
  "RaftError.ts": "./internal/service/node/Wiring.ts",
  "RaftConfig.ts": "./StateMachine.ts",
  "Raft.ts": "./RaftNode.ts"
}

const downward = {
  "internal/raft/model/Z.ts": "../../util/TimeSlice.ts",
  "internal/raft/node/Z.ts": "../../../RaftConfig.ts",
  "internal/machines/model/Z.ts": "../../raft/node/Node.ts",
  "internal/service/ports/Z.ts": "../../raft/node/Node.ts",
  "internal/service/node/Z.ts": "../../../RaftNode.ts",
  "internal/machines/database/Z.ts": "../host/Machines.ts",
  "internal/machines/backup/LogReplay.ts": "../database/DatabaseFiles.ts",
  "unstable.ts": "./internal/machines/database/DatabaseFiles.ts",
  "Caller.ts": "./CertificateRole.ts"
}

it("the linter refuses each import of a type from above, also by way of a public module, and the database to all but a few files", () => {
  const root = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), "tiers-")))
  onTestFinished(() => fs.rmSync(root, { recursive: true }))
  const toPath = (file: string) => path.join(root, "packages/core/src", file)
  fs.writeFileSync(path.join(root, ".oxlintrc.json"), JSON.stringify({ overrides }))
  for (const [file, target] of Object.entries({ ...upward, ...downward })) {
    fs.mkdirSync(path.dirname(toPath(file)), { recursive: true })
    fs.writeFileSync(toPath(file), `import type { A } from "${target}"\nexport type B = A\n`)
  }
  const linter = path.join(import.meta.dirname, "../../../node_modules/oxlint/bin/oxlint")
  const { stdout } = spawnSync(process.execPath, [linter, "--format", "json"], {
    cwd: root,
    encoding: "utf8"
  })
  const { diagnostics } = JSON.parse(stdout) as { diagnostics: Array<{ filename: string }> }
  expect(new Set(diagnostics.map(({ filename }) => path.resolve(root, filename)))).toEqual(
    new Set(Object.keys(upward).map(toPath))
  )
})
