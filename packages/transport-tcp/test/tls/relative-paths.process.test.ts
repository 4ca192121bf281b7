/**
 * Tests that `Credentials` resolves the paths of its TLS files once, at the start. A deployment may delete
 * the working directory and create a new one with the same name. A relative path would then keep pointing
 * into the deleted directory, and the renewed certificate would never be found.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { expect, it, onTestFinished } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as Credentials from "../../src/internal/tls/Credentials.ts"

// Windows does not allow removing the working directory of a process.
it.live.runIf(process.platform !== "win32")(
  "a certificate with a relative path is renewed after the working directory was replaced",
  () =>
    Effect.gen(function* () {
      const authority = new Authority()
      const originalDirectory = process.cwd()
      const release = NodePath.join(yield* temporaryDirectory, "release")
      /** Replaces the directory `release` with a new one, which holds a new certificate. */
      const deploy = () => {
        NodeFs.rmSync(release, { recursive: true, force: true })
        NodeFs.mkdirSync(release)
        return authority.issue(release, { name: "n1" })
      }

      // Start inside the release, with relative paths and a reload every 10 ms.
      const { caFile, certFile, keyFile } = deploy()
      process.chdir(release)
      onTestFinished(() => process.chdir(originalDirectory))
      const credentials = yield* Credentials.make({
        certFile: NodePath.relative(release, certFile),
        keyFile: NodePath.relative(release, keyFile),
        caFile: NodePath.relative(release, caFile)
      }).pipe(Effect.provideService(Credentials.ReloadRequested, Effect.sleep(10)))

      // Deploy again, and wait until the new certificate is in use.
      deploy()
      const renewed = NodeFs.readFileSync(certFile, "utf8")
      const current = Effect.sync(() => credentials.pem().cert).pipe(Effect.delay(10))
      expect(yield* Effect.repeat(current, { until: (cert) => cert === renewed })).toBe(renewed)
    })
)
