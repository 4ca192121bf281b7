import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { expect, it, onTestFinished } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as Credentials from "../../src/internal/tls/Credentials.ts"

// Windows does not remove a working directory.
it.live.runIf(process.platform !== "win32")(
  "a certificate with a relative path is renewed after the working directory was replaced",
  () =>
    Effect.gen(function* () {
      const [root, previous] = [new Authority(), process.cwd()]
      const release = NodePath.join(yield* temporaryDirectory, "release")
      const install = () => {
        NodeFs.rmSync(release, { recursive: true, force: true })
        NodeFs.mkdirSync(release)
        return root.issue(release, { name: "n1" })
      }
      const { caFile, certFile, keyFile } = install()
      process.chdir(release)
      onTestFinished(() => process.chdir(previous))
      const credentials = yield* Credentials.make({
        certFile: NodePath.relative(release, certFile),
        keyFile: NodePath.relative(release, keyFile),
        caFile: NodePath.relative(release, caFile)
      }).pipe(Effect.provideService(Credentials.ReloadRequested, Effect.sleep(10)))
      install()
      const renewed = NodeFs.readFileSync(certFile, "utf8")
      const current = Effect.sync(() => credentials.pem().cert).pipe(Effect.delay(10))
      expect(yield* Effect.repeat(current, { until: (cert) => cert === renewed })).toBe(renewed)
    })
)
