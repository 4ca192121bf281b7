/**
 * The setup file of the Vitest project `simulated-windows`, which runs tests under `SimulatedWindows.ts`.
 *
 * `process.platform` is `win32` only while the tests of a file run, because Vitest needs the real platform to
 * find the next file. The patches to the file system stay in place.
 */
import { beforeAll } from "vitest"

beforeAll(async () => {
  const realPlatform = process.platform
  await import("./SimulatedWindows.ts")
  // The import sets the platform too, but only for the worker's first file, because a module is evaluated
  // once.
  Object.defineProperty(process, "platform", { value: "win32" })
  return () => {
    Object.defineProperty(process, "platform", { value: realPlatform })
  }
})
